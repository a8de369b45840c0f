"""Trains the runs behind the curves."""

from collections.abc import Iterator
from pathlib import Path

import distopt
from distopt.runs.results import Run
from scripts.health.problems import PROBLEMS

STEPS = 480  # of each worker in a short run
POINTS = 40  # evaluations of a short run, as by default
LONGER = 4  # times the budget of a short run
CONSTANT_METHODS = ("optimizer=averaging optimizer.window=4", "optimizer=adag optimizer.window=12")
DECAYING_METHODS = (  # problems take turns
    "optimizer=synchronous schedule=cosine schedule.final=0",
    "optimizer=agn optimizer.window=4 schedule=wsd",
    "optimizer=averaging optimizer.window=4 schedule=cosine",
    "optimizer=averaging optimizer.window=4 schedule=step",
)


def train_problem(name: str, folder: Path) -> Iterator[tuple[Run | None, Run]]:
    """Yield a short and a long run for each method and learning rate; finished runs are reused.

    At a constant learning rate there is no short run, since it would equal the first quarter of the long one.
    """
    for method in CONSTANT_METHODS:
        for long_run in _sweep_rates(name, method, LONGER, folder):
            yield None, long_run
    method = DECAYING_METHODS[list(PROBLEMS).index(name) % len(DECAYING_METHODS)]
    short_runs = _sweep_rates(name, method, 1, folder)
    long_runs = _sweep_rates(name, method, LONGER, folder)
    yield from zip(short_runs, long_runs, strict=True)


def _sweep_rates(name: str, method: str, budget_factor: int, folder: Path) -> list[Run]:
    problem = PROBLEMS[name]
    overrides = f"launcher=sim {problem.overrides.format(tables=folder)} {method} evaluate.share=null"
    settings = {
        "workers": problem.workers,
        "budget": "per_worker",
        "steps": budget_factor * STEPS,
        "evaluate.points": budget_factor * POINTS,
        "local.learning_rate": list(problem.rates),
        "output": str(folder / name),
    }
    return list(distopt.sweep(overrides, settings, progress=False))

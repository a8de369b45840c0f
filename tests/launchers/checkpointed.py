"""Short simulations that keep all their checkpoints."""

from collections.abc import Sequence
from typing import Any

from distopt import config as configuration
from distopt.launchers import sim
from distopt.records import Checkpoint, Watch
from distopt.training import building

FAILING = ["cluster.failures.mean_time_s=0.1", "cluster.failures.downtime_s=0.05", "cluster.step.law=exponential"]
SMALL = ["launcher=sim", "local=adam", "workers=5", "optimizer.window=3", "stop.updates=60", "evaluate.every=9"]
SMALL += ["checkpoint.every=7"]
BOOTH = ["model=booth", "dataset=none", "model.noise=1"]
Ended = tuple[list[Any], list[Any], list[tuple[int, int, Checkpoint]], Any]


def train(overrides: Sequence[str], start: Checkpoint | None = None) -> Ended:
    """Rows, evaluations, checkpoints with the number of rows before them, and the outcome."""
    config = configuration.validate(configuration.compose([*SMALL, *overrides]))
    training = sim.launch([building.build(config)._replace(start=start)], Watch(), lambda: False)
    commits: list[Any] = []
    evals: list[Any] = []
    taken = []
    for news in training:
        if news.outcome:
            return commits, evals, taken, news.outcome
        commits += news.commits
        evals += news.evals
        if held := news.checkpoint:  # its arrays are views of what training goes on to change
            copied = {name: array.copy() for name, array in held.arrays.items()}
            taken.append((len(commits), len(evals), held._replace(arrays=copied)))
    raise AssertionError("no outcome")

"""How close the search of `advise` and `benchmark` gets to the best setting: `python -m scripts.regret.ladders`.

It follows the packaged benchmark's protocol on a smaller problem, and searches the workers' momentum. Regret is the
time of a search's setting under a ratio of exchange time to step time, over that of a dense search's; both on seeds
that chose neither. Curves are cached, so the command resumes.
"""

import argparse
from collections.abc import Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import product
from pathlib import Path
from statistics import geometric_mean
from typing import Any

import jax
import numpy as np
import pandas as pd

from distopt.advice.benchmark import protocol
from distopt.advice.benchmark.definition import Benchmark, read_benchmark
from distopt.advice.search.ladder import Bounds, Ladder, Rung
from distopt.analysis.goal import DEADLINE, Score
from distopt.schema.overrides import Overrides
from distopt.search.tuning.scoring import Task
from distopt.search.tuning.special import simplifications
from distopt.system import process
from scripts.regret.curves import IDEAL, Curves, Problem, snap_to_grid
from scripts.regret.reference import MEASURING, halve_settings, measure_time
from scripts.regret.searches import QUIET, CachedScorer, draw_seeds
from scripts.tools.plain_training import Hyperparameters, Method

#: Held out: do not develop the search on it.
PROBLEM = Problem(
    "workers=16 local=adam dataset=mnist dataset.alpha=0.3 dataset.partition=dirichlet dataset.download=false "
    "model.hidden=[16] batch_size=8 evaluate.average=polynomial",
    target=0.87,
    seconds=40.0,
    lowest_rate=0.008,
    pooling=4,
    validation=1000,
)
ONE_WORKER_WINDOW = 16
MOMENTA = (0.0, 0.45, 0.675, 0.9)
#: by method, the values of outer learning rate and outer momentum in the dense search
OUTER = {"synchronous": [(1.0, 0.0)], "averaging": [(1.0, 0.0)], "diloco": [*product((0.5, 1.0, 2.0), MOMENTA)]}
RATES = 5  # of the dense search, a factor of 2 apart
HEATS = ((1, 16), (3, 5), (8, 2), (16, 1))  # seeds, and the settings of a window that go on
FINAL_SEEDS = 6


class Library:
    """The curves of every method on a problem."""

    def __init__(self, problem: Problem, folder: Path) -> None:
        self.problem, self._folder = problem, folder
        self._curves: dict[Method, Curves] = {}

    def open_curves(self, method: str, inner: str = "adam") -> Curves:
        """Return the curves of a method with an inner optimizer."""
        kind = Method(method == "synchronous", inner == "adam")
        if kind not in self._curves:
            name = f"{'synchronous' if kind.is_synchronous else 'local'}-{inner}.json"
            self._curves[kind] = Curves(self.problem, self._folder / name, kind)
        return self._curves[kind]

    def select_curves(self, method: str, setting: Overrides) -> Curves:
        """Return the curves among which a setting's are."""
        return self.open_curves(method, setting.get("local", "adam"))

    def tune_one_worker(self) -> Rung:
        """Return the best learning rate of one worker, with the time that a perfect speed-up would give."""
        alone = self.problem._replace(overrides=f"{self.problem.overrides} workers=1 dataset.alpha=1000")
        curves = Curves(alone, self._folder / "one-worker.json")
        best = halve_settings(curves, IDEAL, [Hyperparameters(ONE_WORKER_WINDOW, rate) for rate in self.rates], HEATS)
        seconds = measure_time(curves, IDEAL, best) / self.open_curves("averaging").workers
        curves.save()
        setting = Overrides({"local.learning_rate": best.rate})
        return Rung(ONE_WORKER_WINDOW, (), setting, (Score(seconds, "scored"),), 0, inner="adam")

    @property
    def rates(self) -> list[float]:
        """The learning rates of the dense search."""
        return [self.problem.lowest_rate * 2**step for step in range(RATES)]

    def save(self) -> None:
        """Write the curves so far."""
        for curves in self._curves.values():
            curves.save()


def climb_ladder(
    library: Library, entry: protocol.Entry, number: int, lead: Rung, simpler: Mapping[str, Sequence[Rung]]
) -> list[Rung]:
    """Return the rungs of one search, which begins with the settings of those methods that are its special cases."""
    limit_s = protocol.PATIENCE * lead.scores[0].value * entry.problem.workers
    contender = entry.contender.add_overrides({DEADLINE: f"{limit_s:.3g}"})
    task = Task(contender, entry.plan.question.settings, entry.plan.goal, number)
    select_curves = partial(library.select_curves, entry.method["optimizer"])
    (timing,) = entry.plan.timings.values()
    bounds = Bounds(ratio=max(entry.benchmark.ratios))
    ladder = Ladder(task, entry.windows, timing, bounds, lambda task, _: CachedScorer(task, select_curves, IDEAL))
    while window := ladder.next_window:
        special_cases = []
        for relation in simplifications(contender):
            theirs = simpler.get(relation.other, ())
            special_cases += [(relation, rung.setting) for rung in theirs if rung.window == window and rung.scores]
        ladder.climb_next(lead, special_cases, QUIET)
    return ladder.rungs


def add_exchanges(seconds: float, window: int, ratio: float) -> float:
    """Return a time on the ideal cluster with that of an exchange after every window."""
    return seconds * (1 + ratio / window)


def find_best_times(library: Library, method: str, benchmark: Benchmark) -> dict[float, float]:
    """Return the time of the dense search's best window and setting, by ratio."""
    curves, times = library.open_curves(method), {}
    for window in benchmark.windows:
        grid = product(library.rates, OUTER[method], MOMENTA)
        settings = [Hyperparameters(window, rate, *outer, b1) for rate, outer, b1 in grid]
        seconds = measure_time(curves, IDEAL, halve_settings(curves, IDEAL, settings, HEATS))
        if seconds < library.problem.seconds:  # else it is only a bound
            times[window] = seconds
    return {ratio: min(add_exchanges(times[window], window, ratio) for window in times) for ratio in benchmark.ratios}


def measure_choice(library: Library, method: str, rungs: Sequence[Rung], number: int, ratio: float) -> float:
    """Return the time on new seeds of the window that a search's final runs choose under a ratio."""

    def time_rung(rung: Rung, seeds: Sequence[int] = MEASURING) -> float:
        seconds = measure_time(library.select_curves(method, rung.setting), IDEAL, snap_to_grid(rung.setting), seeds)
        return add_exchanges(seconds, rung.window, ratio)

    final_seeds = draw_seeds(number)[1 : 1 + FINAL_SEEDS]
    reached = [rung for rung in rungs if rung.scores] or rungs
    return time_rung(min(reached, key=partial(time_rung, seeds=final_seeds)))


def measure_regrets(library: Library, benchmark: Benchmark, searches: int) -> Iterator[dict[str, Any]]:
    """Yield the regret of each search, method and ratio, with the search's trials and steps of a worker."""
    problem, lead = library.problem, library.tune_one_worker()
    overrides = f"{problem.overrides} epochs=null stop.seconds={problem.seconds} target={problem.target}"
    overrides += " budget=per_worker clients.weighting=equal"  # as published
    workloads = {"small": Overrides.parse(f"{overrides} metric=average_accuracy")}
    benchmark = benchmark._replace(workloads=workloads, worker_momentum=True)
    enter = cache(partial(protocol.enter_method, benchmark, "small", shared=Overrides()))
    best_times = {method: find_best_times(library, method, benchmark) for method in OUTER}
    for number in range(searches):
        ladders: dict[str, Sequence[Rung]] = {}
        for method in OUTER:
            rungs = ladders[method] = climb_ladder(
                library, enter(Overrides({"optimizer": method})), number, lead, ladders
            )
            cost = {"trials": sum(len(rung.trials) for rung in rungs), "steps": sum(rung.samples for rung in rungs)}
            for ratio, best_s in best_times[method].items():
                regret = measure_choice(library, method, rungs, number, ratio) / best_s
                yield {"method": method, "search": number + 1, "ratio": ratio, "regret": regret, **cost}
        library.save()


def summarize_regrets(rows: pd.DataFrame) -> str:
    """Return the geometric mean over the searches for each method and ratio, and the mean cost of a search."""
    table = rows.pivot_table("regret", "method", "ratio", geometric_mean)
    costs = rows.groupby("method")[["trials", "steps"]].mean().round()
    return f"{table.round(2).join(costs).to_string()}\nmean {np.mean(table):.2f}, worst {np.max(table):.2f}"


def main() -> None:
    """Search, keep each search's regrets, and print a summary."""
    parser = argparse.ArgumentParser(prog="python -m scripts.regret.ladders", description=__doc__)
    parser.add_argument("--searches", type=int, default=8, help="of each method")
    parser.add_argument("--file", type=Path, help="the benchmark whose protocol is followed; default: the packaged one")
    parser.add_argument("--results", type=Path, default=Path(__file__).parents[2] / "results" / "published" / "regret")
    args = parser.parse_args()
    if args.searches < 1:
        parser.error(f"--searches={args.searches} must be at least 1")
    process.set_up()
    jax.config.update("jax_cpu_enable_async_dispatch", False)  # every round is read at once
    library = Library(PROBLEM, args.results / "curves" / "ladders")
    try:
        rows = pd.DataFrame(measure_regrets(library, read_benchmark(args.file), args.searches))
    finally:
        library.save()
    rows.to_csv(args.results / "ladders.csv", index=False, float_format="%.4g")
    print(summarize_regrets(rows))


if __name__ == "__main__":
    main()

"""Easier targets, answered from the stored curves of the runs that were made for the hardest one."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache

import numpy as np
import pandas as pd

from distopt.advice.search import crossover
from distopt.advice.search.candidates import Candidate
from distopt.advice.search.measure import Measured, final_seeds
from distopt.analysis.easier import choose_targets
from distopt.analysis.goal import Goal, Score
from distopt.analysis.tuning.outcome import TIME
from distopt.errors import ConfigError
from distopt.metrics.convergence import Curve, curve
from distopt.runs import results
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender

COLUMNS = ["optimizer", "target", TIME, "speedup", "setting"]


class Curves:
    """Reads how long finished runs took to any target."""

    def __init__(self, goal: Goal) -> None:
        self._goal = goal
        self._load_run = cache(results.load)
        self._load = cache(self._read)

    def _read(self, folder: str) -> tuple[Curve, Curve]:
        """Return the metric of a run over time, and over updates."""
        columns, name, split = self._load_run(folder).columns, self._goal.metric.name, self._goal.split
        return curve(columns, name, split), curve(columns, name, split, "updates")

    def find_seconds(self, runs: Sequence[Score], target: float) -> list[float]:
        """Return from when each run held a target; infinite if it never did."""
        goal = self._goal._replace(target=target)
        return [goal.measure_time_to_hold(self._load_run(run.folder)) if run.folder else np.inf for run in runs]

    def find_updates(self, runs: Sequence[Score], target: float) -> float:
        """Return the median number of the update from which runs held a target."""
        updates = []
        for run, seconds in zip(runs, self.find_seconds(runs, target), strict=True):
            if np.isfinite(seconds):
                by_time, by_updates = self._load(str(run.folder))
                updates.append(max(1, by_updates.x[np.searchsorted(by_time.x, seconds)]))
            else:
                updates.append(np.inf)
        return float(np.median(updates))

    def choose_targets(self, run: Score) -> list[float]:
        """Return some values that a run passed on its way to the target, the hardest first."""
        goal = self._goal
        assert goal.target is not None
        return choose_targets(self._load(str(run.folder))[0], min(run.value, run.time_s), goal.target, goal.sign)


def table(found: Measured) -> pd.DataFrame:
    """Return `COLUMNS` for the easier targets of the question, or else for some along the way of one worker.

    A method has the best of its settings, which were tuned for the hardest target. The runs of its finalist give their
    own times, and those of the search are re-timed.
    """
    curves, baseline, rows = Curves(found.plan.goal), found.baseline, []
    runs = baseline.scores if baseline else [run for own in found.ladders.values() for rung in own for run in rung.runs]
    stored = sorted((run for run in runs if run.folder), key=lambda run: (run.value, run.time_s))
    targets = found.plan.question.easier or (curves.choose_targets(stored[len(stored) // 2]) if stored else [])
    for method in found.plan.question.methods if targets else ():
        searched = [*_list_searched(found, method)]
        for target in targets:
            if not (times := [*_list_times(found, method, searched, curves, target)]):
                continue
            seconds, setting = min(times, key=lambda pair: pair[0])
            alone = baseline.compute_seconds(curves.find_updates(baseline.scores, target)) if baseline else np.inf
            speedup = alone / seconds if alone < np.inf and seconds > 0 else np.nan
            spelled = str(found.plan.question.spell_method(method, setting)) if seconds < np.inf else ""
            rows.append((method.label, target, seconds, speedup, spelled))
    return pd.DataFrame(rows, columns=COLUMNS)


def _list_searched(found: Measured, method: Contender) -> Iterator[tuple[Candidate, Sequence[Score]]]:
    """Yield a method's settings that can be re-timed, with their runs; those that missed only if all did."""
    rungs = found.ladders[method.label]
    built = {candidate.setting: candidate for candidate in found.candidates.get(method.label, ())}
    for rung in [rung for rung in rungs if rung.scores] or rungs:
        with suppress(ConfigError):
            candidate = built.get(rung.setting) or Candidate.of(method, rung.setting, np.nan, found.plan.build)
            if candidate.accuracy != "unknown":
                yield candidate, rung.runs


def _list_times(
    found: Measured,
    method: Contender,
    searched: Sequence[tuple[Candidate, Sequence[Score]]],
    curves: Curves,
    target: float,
) -> Iterator[tuple[float, Overrides]]:
    """Yield the time to a target of each setting of a method, on the user's cluster."""
    tuned = found.finals.get(method.label)
    if tuned and tuned.chosen is not None:
        yield float(np.median(curves.find_seconds(tuned.final, target))), tuned.chosen
    for candidate, runs in searched:
        if np.isinf(updates := curves.find_updates(runs, target)):
            yield np.inf, candidate.setting
            continue
        retimed = candidate._replace(updates=updates).retimed(final_seeds(found.plan), commits=crossover.COMMITS)
        if not (tuned and retimed.setting == tuned.chosen):  # the final runs have more seeds
            yield retimed.seconds, retimed.setting

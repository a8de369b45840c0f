"""Easier targets, answered from the stored curves of the runs that were made for the hardest one."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import chain

import numpy as np
import pandas as pd

from distopt.advice.curves import LearningCurve, choose_easier_targets, read_curve
from distopt.advice.search import crossover
from distopt.advice.search.candidates import Candidate
from distopt.advice.search.measure import Measured, final_seeds
from distopt.analysis.goal import Goal, Score
from distopt.analysis.tuning.outcome import TIME
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender

COLUMNS = ["optimizer", "target", TIME, "speedup", "setting"]


def table(found: Measured) -> pd.DataFrame:
    """Return `COLUMNS` for the easier targets of the question, or else for some along the way of one worker.

    A method has the best of its settings, which were tuned for the hardest target. The runs of its finalist give their
    own times, and those of the search are re-timed.
    """
    targets, rows = found.plan.question.easier or _choose_targets(found), []
    if not targets:
        return pd.DataFrame(columns=COLUMNS)
    alone_s = {target: _time_one_worker(found, target) for target in targets}
    for method in found.plan.question.methods:
        for target, (seconds, setting) in _find_fastest(found, method, targets).items():
            speedup = alone_s[target] / seconds if alone_s[target] < np.inf and seconds > 0 else np.nan
            spelled = str(found.plan.question.spell_method(method, setting)) if seconds < np.inf else ""
            rows.append((method.label, target, seconds, speedup, spelled))
    return pd.DataFrame(rows, columns=COLUMNS)


def _choose_targets(found: Measured) -> list[float]:
    goal = found.plan.goal
    assert goal.target is not None
    if found.baseline:
        runs = list(found.baseline.scores)
    else:
        runs = [run for rung in chain(*found.ladders.values()) for run in rung.runs]
    return choose_easier_targets([read_curve(goal, run, "time") for run in runs], goal.target, goal.metric.better)


def _find_median_crossing(curves: Sequence[LearningCurve], goal: Goal, target: float) -> float:
    return float(np.median([curve.find_crossing(target, goal.metric.better) for curve in curves]))


def _time_one_worker(found: Measured, target: float) -> float:
    if found.baseline is None:
        return np.inf
    curves = [read_curve(found.plan.goal, run, "updates") for run in found.baseline.scores]
    return found.baseline.compute_seconds(_find_median_crossing(curves, found.plan.goal, target))


def _list_searched(found: Measured, method: Contender) -> Iterator[tuple[Candidate, Sequence[Score]]]:
    """Yield a method's settings that can be re-timed, with their runs; those that missed only if all did."""
    rungs = found.ladders[method.label]
    built = {candidate.setting: candidate for candidate in found.candidates.get(method.label, ())}
    for rung in [rung for rung in rungs if rung.scores] or rungs:
        with suppress(ConfigError):
            candidate = built.get(rung.setting) or Candidate.of(method, rung.setting, np.nan, found.plan.build)
            if candidate.accuracy != "unknown":
                yield candidate, rung.runs


def _find_fastest(found: Measured, method: Contender, targets: Sequence[float]) -> dict[float, tuple[float, Overrides]]:
    """Return a method's least time to each target on the user's cluster, with the setting that takes it."""
    goal, options = found.plan.goal, defaultdict(list)
    tuned = found.finals.get(method.label)
    finalist = tuned.chosen if tuned else None
    if tuned and finalist is not None:
        curves = [read_curve(goal, run, "time") for run in tuned.final]
        for target in targets:
            options[target].append((_find_median_crossing(curves, goal, target), finalist))
    for candidate, runs in _list_searched(found, method):
        curves = [read_curve(goal, run, "updates") for run in runs]
        for target in targets:
            updates = max(1, _find_median_crossing(curves, goal, target))
            if np.isinf(updates):
                options[target].append((np.inf, candidate.setting))
                continue
            retimed = candidate._replace(updates=updates).retimed(final_seeds(found.plan), commits=crossover.COMMITS)
            if retimed.setting != finalist:  # whose final runs have more seeds
                options[target].append((retimed.seconds, retimed.setting))
    return {target: min(options[target], key=lambda option: option[0]) for target in options}

"""Learning curves, from which advice and benchmark answer any target without training."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from distopt.analysis.easier import choose_targets
from distopt.analysis.goal import HOLD, Goal, Score
from distopt.metrics.convergence import Curve, curve, to_hold
from distopt.records import Better
from distopt.runs import results
from distopt.schema.costs import Axis


class LearningCurve(NamedTuple):
    """The metric of one run, over its updates or its time."""

    seed: int
    x: Sequence[float]
    y: Sequence[float]

    @property
    def points(self) -> Curve:
        """The same as arrays."""
        return Curve(np.array(self.x, float), np.array(self.y, float))

    def find_crossing(self, target: float, better: Better) -> float:
        """Return the `x` from which a target holds; infinite if it never does."""
        return to_hold(self.points, target, HOLD, better)


def read_curve(goal: Goal, score: Score, axis: Axis) -> LearningCurve:
    """Return a run's curve. One that failed has no points, since a target that it met before has not held."""
    if score.folder is None:
        return LearningCurve(-1, [], [])
    run = results.load(score.folder)
    if score.ending == "failed":
        return LearningCurve(run.config["seed"], [], [])
    x, y = curve(run.columns, goal.metric.name, goal.split, axis)
    is_finite = np.isfinite(y)
    return LearningCurve(run.config["seed"], x[is_finite].tolist(), y[is_finite].tolist())


def choose_easier_targets(curves: Sequence[LearningCurve], target: float, better: Better) -> list[float]:
    """Return some values that the median run passed on its way to a target, the hardest first."""
    ordered = sorted((each for each in curves if each.x), key=lambda each: each.find_crossing(target, better))
    if not ordered:
        return []
    median = ordered[len(ordered) // 2]
    end = min(median.find_crossing(target, better), median.x[-1])
    return choose_targets(median.points, end, target, 1 if better == "lower" else -1)

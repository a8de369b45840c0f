"""The areas under pairs of curves, integrated at common times so that the spacing of evaluations favours neither.

The trapezoidal rule underestimates a concave curve, and the more so the fewer evaluations it has. So each step of the
integration ends at the later of the two curves' next evaluations. Where one curve is coarser, these are its times.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from distopt.metrics.convergence import Array, Curve

Indices = npt.NDArray[np.intp]


class Evaluations(NamedTuple):
    """The points of all curves, one curve after the other. Each begins at time 0, with its first value."""

    times: Array  # all different ones, sorted; a *rank* is a position in them
    ranks: Indices  # of each point's time
    values: Array
    keys: Indices  # ascending; of each point, the number of its curve times `times.size`, plus its rank
    last_equal: Indices  # the position of the last point of the same curve at the same time

    @classmethod
    def join(cls, curves: Sequence[Curve]) -> "Evaluations":
        """Return the points of some curves; an empty curve gets one without a value."""
        times, ranks = np.unique(np.concatenate([np.append(0.0, curve.x) for curve in curves]), return_inverse=True)
        values = np.concatenate([np.append(curve.y[0] if curve.y.size else np.nan, curve.y) for curve in curves])
        owners = np.repeat(np.arange(len(curves)), [curve.x.size + 1 for curve in curves])
        keys = owners * times.size + ranks
        return cls(times, ranks, values, keys, np.searchsorted(keys, keys, side="right") - 1)

    def find_last(self, curves: Indices, ranks: Indices | int) -> Indices:
        """Return the position of each curve's last point that is not after the time with a rank."""
        return np.searchsorted(self.keys, curves * self.times.size + ranks, side="right") - 1

    def interpolate(self, curves: Indices, ranks: Indices) -> tuple[Array, Array, Indices]:
        """Return the values of curves just before and just after times above 0, and the result of `find_last`.

        The two values differ where a curve has several points at one time.
        """
        after = np.searchsorted(self.keys, curves * self.times.size + ranks)
        before = after - 1
        after_ranks = self.ranks[after]
        before_s = self.times[self.ranks[before]]
        share = (self.times[ranks] - before_s) / (self.times[after_ranks] - before_s)
        is_point = after_ranks == ranks
        between = (1 - share) * self.values[before] + share * self.values[after]
        last = np.where(is_point, self.last_equal[after], before)
        return np.where(is_point, self.values[after], between), np.where(is_point, self.values[last], between), last


def integrate_pairs(curves: Sequence[Curve], pairs: Indices, offset: float = 0.0) -> Array:
    """Return the integrals of y - offset of both curves of each pair, from 0 until the earlier of their ends.

    They are NaN if one curve has no evaluation in that time, apart from that at 0.

    Args:
        curves: that `pairs` refers to by position.
        pairs: shape (2, pairs), as the result has.
        offset: that is subtracted from all values.
    """
    points = Evaluations.join(curves)
    ends = points.ranks[points.find_last(pairs, points.times.size - 1)].min(axis=0)
    last = points.find_last(pairs, 0)
    is_measured = (points.find_last(pairs, ends) > last).all(axis=0)
    areas = np.where(is_measured, np.zeros(pairs.shape), np.nan)
    unfinished = np.flatnonzero(is_measured)
    last = last[:, unfinished]
    start_values = points.values[last]
    start_s = np.zeros(unfinished.size)
    while unfinished.size:  # one step of all pairs at once, for sweeps of many runs
        ranks = np.minimum(points.ranks[last + 1].max(axis=0), ends[unfinished])
        with np.errstate(invalid="ignore"):  # of infinite values
            end_values, next_values, last = points.interpolate(pairs[:, unfinished], ranks)
            areas[:, unfinished] += (points.times[ranks] - start_s) * ((start_values + end_values) / 2 - offset)
        goes_on = ranks < ends[unfinished]
        unfinished = unfinished[goes_on]
        last = last[:, goes_on]
        start_values = next_values[:, goes_on]
        start_s = points.times[ranks[goes_on]]
    return areas

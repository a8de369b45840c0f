"""Tiers of methods by a stratified bootstrap whose unit is a whole search.

Source: R. Agarwal et al., "Deep Reinforcement Learning at the Edge of the Statistical Precipice", 2021. Its percentile
intervals are too short with three units per stratum. Here n − 1 of n units are drawn, which makes the bootstrap
variance of a mean unbiased (McCarthy and Snowden 1985), and the interval is Student's with that standard error.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import numpy as np
import numpy.typing as npt
from scipy import stats

from distopt.metrics.statistics import Interval, holm

Array = npt.NDArray[np.float64]
RESAMPLES = 4000
LEVEL = 0.05


class Ranked(NamedTuple):
    """A method's place."""

    tier: int  # from 1; no member is significantly worse than the tier's best
    behind: Interval  # its mean cost less that of the best method


def estimate(strata: Sequence[Array]) -> tuple[Interval, float]:
    """Return the mean of the strata's means with its 95 % interval, and the p-value of "it is 0".

    Interval and p-value are NaN if a stratum has a single unit, or if nothing varies.
    """
    value = float(np.mean([np.mean(each) for each in strata]))
    unknown = Interval(value, float("nan"), float("nan")), float("nan")
    if min(map(len, strata)) < 2:
        return unknown
    rng = np.random.default_rng(0)
    variances = np.array([rng.choice(each, (RESAMPLES, len(each) - 1)).mean(axis=1).var() for each in strata])
    if (error := np.sqrt(variances.sum()) / len(strata)) < 1e-12:
        return unknown
    freedom = variances.sum() ** 2 / sum(v**2 / (len(each) - 1) for v, each in zip(variances, strata, strict=True))
    half = float(stats.t.ppf(1 - LEVEL / 2, freedom) * error)
    return Interval(value, value - half, value + half), float(2 * stats.t.sf(abs(value) / error, freedom))


def tiers(costs: Mapping[str, Sequence[Array]]) -> dict[str, Ranked]:
    """Return the places of methods, the best first.

    The best method opens a tier, which ends before the first one that is significantly worse; that one opens the next.
    Comparisons are paired by unit, and corrected by Holm's method for all that are made with a tier's best.

    Args:
        costs: by method, one array per stratum with a finite cost per unit; the same strata and units for all.
    """

    def against(name: str, other: str) -> tuple[Interval, float]:
        return estimate([a - b for a, b in zip(costs[name], costs[other], strict=True)])

    order = sorted(costs, key=lambda name: np.mean([np.mean(each) for each in costs[name]]))
    found: dict[str, Ranked] = {}
    tier = 0
    while left := [name for name in order if name not in found]:
        tier += 1
        worse = holm([against(name, left[0])[1] for name in left[1:]]) < LEVEL
        size = 1 + int(np.argmax(np.append(worse, True)))
        found |= {name: Ranked(tier, against(name, order[0])[0]) for name in left[:size]}
    return found

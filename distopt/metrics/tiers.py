"""Intervals whose unit is a whole search, by a stratified bootstrap.

Source: R. Agarwal et al., "Deep Reinforcement Learning at the Edge of the Statistical Precipice", 2021. Its percentile
intervals are too short with three units per stratum. Here n − 1 of n units are drawn, which makes the bootstrap
variance of a mean unbiased (McCarthy and Snowden 1985), and the interval is Student's with that standard error.
"""

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt
import scipy

from distopt.metrics.statistics import Interval

Array = npt.NDArray[np.float64]
RESAMPLES = 4000
LEVEL = 0.05


def estimate(strata: Sequence[Array]) -> Interval:
    """Return the mean of the strata's means with its 95 % interval; none with a single unit, or if nothing varies."""
    value = float(np.mean([np.mean(each) for each in strata]))
    unknown = Interval(value, float("nan"), float("nan"))
    if min(map(len, strata)) < 2:
        return unknown
    rng = np.random.default_rng(0)
    variances = np.array([rng.choice(each, (RESAMPLES, len(each) - 1)).mean(axis=1).var() for each in strata])
    if (error := np.sqrt(variances.sum()) / len(strata)) < 1e-12:
        return unknown
    freedom = variances.sum() ** 2 / sum(v**2 / (len(each) - 1) for v, each in zip(variances, strata, strict=True))
    half = float(scipy.special.stdtrit(freedom, 1 - LEVEL / 2) * error)
    return Interval(value, value - half, value + half)

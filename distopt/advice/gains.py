"""Whether a tuned method is faster than another, from runs that are paired by seed and grouped by search.

The runs of a search share its setting, so they are not independent. For S searches with N runs in all, the mean of the
logarithms of the paired ratios gets the variance of a random-effects model,

    s² / N + σ² / S,

where s is the standard deviation of all logarithms, and σ that of the effect of a search. One or two searches say
little about σ, so it counts as `SEARCH_SPREAD` at least. Workloads are independent, and have equal weights.

Source of the degrees of freedom: F. Satterthwaite, "An Approximate Distribution of Estimates of Variance Components",
1946.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import scipy

from distopt.metrics.statistics import CONFIDENCE, UNKNOWN, Array, Interval

SEARCH_SPREAD = 0.1  # the packaged baselines have up to 0.11 against the best of the others, most of them less
POWER = 0.8  # the probability with which a detectable gain is significant
FASTER, SLOWER, UNDECIDED = "faster", "slower", "undecided"


class Gain(NamedTuple):
    """By which factor a method is faster than another."""

    interval: Interval
    detectable: float = float("nan")  # the true factor that an interval of this width excludes 1 for, with `POWER`

    @property
    def verdict(self) -> str:
        """The gain in one word."""
        if self.interval.low > 1:
            return FASTER
        return SLOWER if self.interval.high < 1 or self.interval.value == 0 else UNDECIDED


def estimate_gain(logarithms: Sequence[Array], tests: int = 1) -> Gain:
    """Return the geometric mean of paired ratios. It has no interval with a single run, or with a ratio of 0.

    Args:
        logarithms: of the ratios on each workload, shape (searches, seeds).
        tests: how many such intervals must hold together; they are widened by the Bonferroni correction.
    """
    mean = float(np.mean([each.mean() for each in logarithms]))
    if not np.isfinite(mean) or min(each.size for each in logarithms) < 2:
        return Gain(UNKNOWN._replace(value=float(np.exp(mean))))
    of_seeds = np.array([each.var(ddof=1) / each.size for each in logarithms])
    variance = of_seeds.sum() + sum(_estimate_search_variance(each) / len(each) for each in logarithms)
    uncertainty = (of_seeds**2 / [each.size - 1 for each in logarithms]).sum()
    level = 1 - (1 - CONFIDENCE) / (2 * tests)
    quantile = scipy.special.stdtrit(variance**2 / uncertainty if uncertainty else np.inf, level)
    error = np.sqrt(variance) / len(logarithms)
    interval = Interval(*(float(np.exp(mean + side * quantile * error)) for side in (0, -1, 1)))
    return Gain(interval, float(np.exp((quantile + scipy.special.ndtri(POWER)) * error)))


def _estimate_search_variance(logarithms: Array) -> float:
    searches, seeds = logarithms.shape
    if min(searches, seeds) < 2:
        return SEARCH_SPREAD**2
    between = logarithms.mean(axis=1).var(ddof=1) - logarithms.var(axis=1, ddof=1).mean() / seeds
    return float(max(between, SEARCH_SPREAD**2))

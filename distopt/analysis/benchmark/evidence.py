"""The statistics of the benchmark. Its unit is the run, grouped by search; see `distopt.metrics.gains`."""

import numpy as np

from distopt.analysis.evidence import LUCK, MARGIN, judge_differences
from distopt.analysis.standings import Doubt, Estimate, Gap, Setback
from distopt.metrics.gains import FASTER, estimate_gain
from distopt.metrics.statistics import UNKNOWN, Array

PENALTY = 2  # a run that misses counts as this many times the slowest run of both methods
LEADS = "leads"
#: the values of the column `standing`, with what they say of the gap to the leader; a miss is behind
GAPS = {
    "behind": Gap(is_significant=True),
    "slower": Gap(),  # in each of too few pairs for a test
    "level": Gap(doubt=Doubt.LEVEL),
    "open": Gap(doubt=Doubt.VARIANCE),
    LEADS: Gap(),
}


class RandomEffects:
    """Times under one condition, of shape (searches, seeds)."""

    def estimate(self, scores: Array) -> Estimate:
        """Return the median of all runs."""
        median = float(np.median(scores))
        return Estimate(UNKNOWN._replace(value=median), median, setback=None if median < np.inf else Setback.MISSED)

    def compare(self, scores: Array, leader: Array) -> Gap:
        """Return the geometric mean of the paired ratios, which is the leader's gain."""
        gain = estimate_gain([compute_logarithms(scores, leader)])
        is_significant = gain.verdict == FASTER
        return Gap(gain.interval, None if is_significant else Doubt.VARIANCE, is_significant)


def name_standing(times: Array, leader: Array) -> str:
    """Return a key of `GAPS`, by the rule of a tuning for a method's paired times."""
    if np.isinf(np.median(times)):
        return "behind"
    if np.median(times) == np.median(leader):
        return LEADS
    searches = min(len(times), len(leader))
    gap = judge_differences(compute_logarithms(times[:searches], leader[:searches]).ravel(), LUCK, np.log(MARGIN))
    if gap.doubt is None:
        return "behind" if gap.is_significant else "slower"
    return "level" if gap.doubt is Doubt.LEVEL else "open"


def compute_logarithms(baseline: Array, method: Array) -> Array:
    """Return the logarithms of paired ratios of times; −∞ if the method's median run misses the target."""
    if np.isinf(np.median(method)):
        return np.full(method.shape, -np.inf)
    times = np.stack([baseline, method])
    times = np.minimum(times, PENALTY * times[np.isfinite(times)].max())
    return np.asarray(np.log(times[0] / times[1]))

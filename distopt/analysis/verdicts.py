"""The one definition of behind, level and open: a signed-rank test of the paired runs of a rival and a leader."""

import math
from enum import StrEnum
from typing import NamedTuple

import numpy as np

from distopt.metrics import looks
from distopt.metrics.statistics import FEWEST, UNKNOWN, Array, Interval

REPEATS = (2, 4, 8, 16)  # factors of the seeds that an open verdict may ask for
MISS = 2  # a run that misses the target counts as this many times the most that any run is known to have spent


class Verdict(StrEnum):
    """What is said of a rival."""

    AHEAD = "ahead"  # of a reference, which is behind it
    BEHIND = "behind"
    LEVEL = "level"
    OPEN = "open"
    UNTESTED = "untested"  # too few seeds for any of these
    SPECIAL_CASE = "special case"  # one of the two contains the other, and adds nothing to it
    UNRANKED = "unranked"  # by bytes, since it sends none


class Gap(NamedTuple):
    """A rival against a leader: its time over the leader's, or its final value less the leader's."""

    verdict: Verdict = Verdict.UNTESTED
    p_value: float = math.nan  # of the test for behind
    interval: Interval = UNKNOWN
    bound: float = math.nan  # after a miss, a ratio that the true one exceeds
    margin: float = math.nan  # within which final values are level
    deciding_pairs: int = 0  # of runs, with which the same differences would not be open; 0: no usual number
    is_cut_short: bool = False  # the rival misses the target, but its budget ended before the leader reached it
    is_unconfirmed: bool = False  # the rival is behind on the test samples, but not on those of its trials


def penalize_misses(costs: Array, spent: float = 0.0) -> Array:
    """Return the costs of two contenders' runs, with a finite one for each run that misses the target.

    Args:
        costs: to the target, infinite after a miss.
        spent: the most that a run has spent in its whole budget, if that is known. With it, the penalty does not depend
            on which runs miss.
    """
    most = costs[np.isfinite(costs)].max(initial=spent)
    return np.minimum(costs, MISS * most)


def judge_differences(differences: Array, luck: float, margin: float, lead: float = math.inf) -> Gap:
    """Return the verdict on a rival.

    Args:
        differences: its cost less the leader's, for each common seed.
        luck: the allowance for a search's luck, beyond which it is behind.
        margin: below which it is level.
        lead: by which a level rival must not be ahead either.
    """
    if differences.size < FEWEST:
        return Gap()
    gap = _test_differences(differences, luck, margin, lead)
    for repeats in REPEATS if gap.verdict is Verdict.OPEN else ():
        if _test_differences(np.tile(differences, repeats), luck, margin, lead).verdict is not Verdict.OPEN:
            return gap._replace(deciding_pairs=repeats * differences.size)
    return gap


def bound_differences(differences: Array, luck: float) -> Interval:
    """Return the mean of some differences, and the true gaps that `judge_differences` does not rule out.

    The rival is behind exactly if the interval lies above 0. There is none with too few seeds.
    """
    mean = float(differences.mean())
    if differences.size < FEWEST:
        return UNKNOWN._replace(value=mean)
    return Interval(mean, looks.find_limit(differences) - luck, luck - looks.find_limit(-differences))


def judge_few_differences(differences: Array, luck: float, least_noise: float) -> Gap:
    """Return the verdict on too few seeds for `judge_differences`: behind, if the gap is far beyond their noise."""
    is_behind = looks.compute_early_p_value(differences, luck, least_noise) <= looks.EARLY_LEVEL
    return Gap(Verdict.BEHIND) if is_behind else Gap()


def _test_differences(differences: Array, luck: float, margin: float, lead: float) -> Gap:
    p_value = looks.compute_p_value(differences, luck)
    if p_value <= looks.LEVEL:
        return Gap(Verdict.BEHIND, p_value)
    is_level = looks.exceeds(-differences, -margin) and looks.exceeds(differences, -lead)
    return Gap(Verdict.LEVEL if is_level else Verdict.OPEN, p_value)

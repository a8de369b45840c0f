"""The one definition of behind, level and open: a signed-rank test of the paired runs of a rival and a leader."""

import math
from enum import StrEnum
from typing import NamedTuple

from distopt.metrics import looks
from distopt.metrics.statistics import FEWEST, UNKNOWN, Array, Interval


class Verdict(StrEnum):
    """What is said of a rival."""

    BEHIND = "behind"
    LEVEL = "level"
    OPEN = "open"
    UNTESTED = "untested"  # too few seeds for any of these
    SPECIAL_CASE = "special case"  # one of the two contains the other, and adds nothing to it


class Gap(NamedTuple):
    """A rival against a leader: its time over the leader's, or its final value less the leader's."""

    verdict: Verdict = Verdict.UNTESTED
    p_value: float = math.nan  # of the test for behind
    interval: Interval = UNKNOWN
    bound: float = math.nan  # after a miss, a ratio that the true one exceeds
    margin: float = math.nan  # within which final values are level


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
    p_value = looks.compute_p_value(differences, luck)
    if p_value <= looks.LEVEL:
        return Gap(Verdict.BEHIND, p_value)
    is_level = looks.exceeds(-differences, -margin) and looks.exceeds(differences, -lead)
    return Gap(Verdict.LEVEL if is_level else Verdict.OPEN, p_value)

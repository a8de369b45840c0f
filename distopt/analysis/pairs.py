"""Rivals against each other: the gap of every pair, and letters that sum these up."""

import math
from itertools import combinations
from string import ascii_lowercase
from typing import NamedTuple

from distopt.analysis.standings import Place, Standings
from distopt.analysis.verdicts import Gap, Verdict
from distopt.metrics.looks import LEVEL
from distopt.metrics.statistics import holm

MOST_PLACES = 12  # that get letters; more would need too many


class Pair(NamedTuple):
    """Two contenders with a result, and how far the second is behind the first."""

    ahead: Place
    behind: Place
    gap: Gap


def list_pairs(standings: Standings) -> list[Pair]:
    """Return all pairs of the contenders with a result."""
    return [Pair(ahead, behind, behind.compare(ahead)) for ahead, behind in combinations(_select_ranked(standings), 2)]


def assign_letters(standings: Standings) -> dict[str, str]:
    """Return a compact letter display, by contender: two share no letter if one is behind, after Holm's correction.

    There are none without a test of every pair, nor where they would say less than the statement on the leader.
    """
    names = [place.name for place in _select_ranked(standings)]
    pairs = list_pairs(standings) if 2 < len(names) <= MOST_PLACES else []
    if any(math.isnan(pair.gap.p_value) for pair in pairs):
        return {}
    groups = [frozenset(names)]
    for (ahead, behind, gap), p_value in zip(pairs, holm([pair.gap.p_value for pair in pairs]), strict=True):
        if gap.verdict is Verdict.BEHIND and p_value <= LEVEL:
            groups = _split_groups(groups, ahead.name, behind.name)
        elif gap.verdict is Verdict.BEHIND and ahead is standings.places[0]:
            return {}
    if not 1 < len(groups) <= len(ascii_lowercase):
        return {}
    groups.sort(key=lambda group: sorted(map(names.index, group)))
    lettered = list(zip(ascii_lowercase, groups, strict=False))
    return {name: "".join(letter for letter, group in lettered if name in group) for name in names}


def _select_ranked(standings: Standings) -> list[Place]:
    return [place for place in standings.places if not place.estimate.setback]


def _split_groups(groups: list[frozenset[str]], one: str, other: str) -> list[frozenset[str]]:
    """Return the largest groups within the given ones that do not hold both of two contenders."""
    parts = set()
    for group in groups:
        parts |= {group - {one}, group - {other}} if {one, other} <= group else {group}
    return [part for part in parts if not any(part < larger for larger in parts)]

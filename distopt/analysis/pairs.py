"""Rivals against each other: the gap of every pair, and letters that sum these up."""

from collections.abc import Iterator
from itertools import combinations
from string import ascii_lowercase
from typing import NamedTuple

from distopt.analysis.standings import Doubt, Gap, Place, Standings

MOST_PLACES = 12  # that get letters; more would need too many


class Pair(NamedTuple):
    """Two contenders with a result, and how far the second is behind the first."""

    ahead: Place
    behind: Place
    gap: Gap


def list_pairs(standings: Standings) -> Iterator[Pair]:
    """Yield all pairs of the contenders with a result, by the evidence that has ranked them."""
    if standings.evidence is None:
        return
    for ahead, behind in combinations(_select_ranked(standings), 2):
        if ahead is standings.places[0]:
            yield Pair(ahead, behind, behind.gap)
            continue
        gap = standings.evidence.compare(behind.entry.scores, ahead.entry.scores)
        if behind.estimate.equals(ahead.estimate) and not gap.doubt:
            gap = gap._replace(doubt=Doubt.VARIANCE)
        yield Pair(ahead, behind, excuse_special_case(gap, ahead, behind))


def excuse_special_case(gap: Gap, ahead: Place, behind: Place) -> Gap:
    """Return a gap that calls no method behind a special case that it contains."""
    is_decided = gap.doubt is not Doubt.VARIANCE
    if ahead.reduces_to(behind) or behind.reduces_to(ahead) or (is_decided and behind.contains(ahead)):
        return gap._replace(doubt=Doubt.SPECIAL_CASE)
    return gap


def assign_letters(standings: Standings) -> dict[str, str]:
    """Return a compact letter display, by contender: two have no letter in common exactly if one is behind the other.

    There are none where they would add nothing to the statement on the leader, or rest on a single seed.
    """
    places = _select_ranked(standings)
    if not 2 < len(places) <= MOST_PLACES or min(place.entry.seeds for place in places) < 2:
        return {}
    names = [place.name for place in places]
    groups = [frozenset(names)]
    for ahead, behind, gap in list_pairs(standings):
        if gap.doubt is None:
            groups = _split_groups(groups, ahead.name, behind.name)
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

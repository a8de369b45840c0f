"""Easier targets: which ones a curve suggests, and whether another contender leads there."""

from math import floor, log10

from distopt.analysis.standings import Standings
from distopt.analysis.verdicts import Verdict
from distopt.metrics.convergence import Curve

SHARES = (1 / 2, 1 / 4, 1 / 8, 1 / 16, 1 / 32)  # of a run's time, at which default targets are read from its curve
DEFAULT_TARGETS = 3  # at most; a curve may have the same value at several shares
NEAR = 0.002  # the relative distance from the target within which a value is no other target
APART = 1.25  # the factor by which each default target is farther from the hardest one than the one before
CLEAR = 1.25  # the ratio of times from which another method counts as faster; most curves are of one seed


def choose_targets(values: Curve, end: float, target: float, sign: int) -> list[float]:
    """Return the best values of a curve after `SHARES` of the way to `end`, rounded; `sign` turns them into costs."""
    targets, least_distance = [], NEAR * abs(target)
    for share in SHARES:
        costs = sign * values.y[values.x <= share * end]
        if costs.size and sign * target + least_distance < (cost := float(costs.min())) < costs[0]:
            distance = cost - sign * target
            targets.append(round(sign * cost, 1 - floor(log10(distance))))  # to two digits of the distance
            least_distance = APART * distance
    return targets[:DEFAULT_TARGETS]


def find_overtaker(other: Standings, leader: str) -> str | None:
    """Return who leads for another goal, if the leader is clearly slower or worse there.

    A sweep has no luck, so any gap counts that its evaluations resolve, unless its seeds leave that open or level.
    """
    place = other.find_place(leader)
    if place is None or place.is_leader or not other.leaders:
        return None
    first, times = other.places[0], place.entry.scores
    is_certain = not times.luck and place.gap.verdict in (Verdict.BEHIND, Verdict.UNTESTED)
    if not other.measure.is_timed:
        return first.name if is_certain and abs(place.gap.interval.value) > place.gap.margin else None
    is_slower = place.estimate.cost > CLEAR * first.estimate.cost or (is_certain and times.is_later(first.entry.scores))
    return first.name if is_slower else None

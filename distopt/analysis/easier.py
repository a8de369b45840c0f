"""Other targets: which ones the curves suggest, and whether another contender leads there."""

from collections.abc import Sequence
from decimal import ROUND_CEILING, Context
from math import floor, inf, isfinite, log10

from distopt.analysis.goal import HOLD, Goal
from distopt.analysis.standings import Entry, Measure, Place, Standings
from distopt.analysis.verdicts import Verdict
from distopt.metrics.convergence import Curve, find_best_held
from distopt.runs.health import has_failed
from distopt.runs.results import Run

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


def choose_easier_target(runs: Sequence[Run], goal: Goal) -> float | None:
    """Return the value that the median run had reached after about half of its time to the target."""
    assert goal.target is not None
    run = sorted(runs, key=goal.measure_time_to_hold)[(len(runs) - 1) // 2]
    time_s = goal.measure_time_to_hold(run)
    if not isfinite(time_s):
        return None
    targets = choose_targets(run.trace_metric(goal.metric.name, goal.split), time_s, goal.target, goal.sign)
    return targets[0] if targets else None


def choose_harder_target(entries: Sequence[Entry], goal: Goal) -> float | None:
    """Return the best value that two contenders hold in all healthy runs; None unless it is clearly harder."""
    assert goal.target is not None
    costs: dict[str, float] = {}
    for entry in entries:
        healthy = [run for run in entry.runs if run.finished and not has_failed(run)]
        curves = [run.trace_metric(goal.metric.name, goal.split) for run in healthy]
        held = [goal.sign * find_best_held(values, HOLD, goal.metric.better) for values in curves]
        costs[entry.name] = min(max(filter(isfinite, held), default=inf), costs.get(entry.name, inf))
    if len(costs) < 2:
        return None
    cost = round_up(f"{sorted(costs.values())[1]:.7g}", 4)
    return goal.sign * cost if cost < goal.sign * goal.target - NEAR * abs(goal.target) else None


def round_up(number: str, digits: int) -> float:
    """Return a cost with some significant digits, rounded to the easier side."""
    return float(Context(prec=digits, rounding=ROUND_CEILING).create_decimal(number))


def find_overtaker(other: Standings, leader: str) -> str | None:
    """Return who leads for another goal, if the leader is clearly slower or worse there."""
    place = other.find_place(leader)
    if place is None or place.is_leader or not other.leaders:
        return None
    return other.places[0].name if is_clearly_behind(place, other.places[0], other.measure) else None


def is_clearly_behind(place: Place, ahead: Place, measure: Measure) -> bool:
    """Return whether a place is clearly slower or worse than a better one.

    Without luck, any gap counts that the evaluations resolve, unless the seeds leave that open or level.
    """
    if not ahead.estimate.can_lead:
        return False
    scores = place.entry.scores
    gap = scores.compare(ahead.entry.scores)  # also if one is a special case of the other
    is_certain = not scores.luck and gap.verdict in (Verdict.BEHIND, Verdict.UNTESTED)
    if not measure.is_timed:
        return is_certain and abs(gap.interval.value) > gap.margin
    return place.estimate.cost > CLEAR * ahead.estimate.cost or (is_certain and scores.is_later(ahead.entry.scores))

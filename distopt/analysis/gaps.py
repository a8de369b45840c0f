"""The gaps of tuned final values to a reference, and whether they grow along a curve."""

import math
from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

import numpy as np

from distopt.analysis.evidence import choose_margin, judge_final_differences, subtract_paired
from distopt.analysis.labels import Label, is_numeric
from distopt.analysis.standings import Place, Standings
from distopt.analysis.verdicts import Verdict
from distopt.metrics.statistics import UNKNOWN, Interval


class Difference(NamedTuple):
    """A contender's final value less the reference's, paired by seed or by search."""

    absolute: Interval = UNKNOWN
    percent: Interval = UNKNOWN  # of the reference's mean


class Trend(Enum):
    """How a contender fares against the reference between two points."""

    WORSENS = auto()
    IMPROVES = auto()
    OPEN = auto()


class _Shares(NamedTuple):
    """By how much a contender is worse than the reference, as shares of the reference's mean."""

    by_run: dict[tuple[int, int], float]  # of the final runs, by search and seed
    validated: float  # of the chosen trials; NaN if the same samples evaluate those
    allowance: float


def has_gaps(standings: Standings) -> bool:
    """Return whether rivals were tuned for a final value."""
    return bool(standings.reference) and standings.is_contested and not standings.measure.is_timed


def _find_pair(standings: Standings, contender: str) -> tuple[Place, Place] | None:
    """Return the places of a rival and of the reference; None unless both have a result."""
    place = standings.find_place(contender)
    reference = standings.find_place(standings.reference)
    if place is None or reference is None or place is reference or place.estimate.setback or reference.estimate.setback:
        return None
    return place, reference


def measure_difference(standings: Standings, contender: str) -> Difference:
    """Return a contender's gap; it is unknown for the reference itself, and if either has no result."""
    if not (pair := _find_pair(standings, contender)):
        return Difference()
    place, reference = pair
    absolute = subtract_paired(place.entry.scores.units, reference.entry.scores.units)
    size = abs(reference.estimate.interval.value)
    return Difference(absolute, Interval(*(100 * end / size for end in absolute)) if size else UNKNOWN)


def list_ends(curve: Sequence[Standings], key: str) -> dict[Label, tuple[Standings, Standings]]:
    """Return the points with the least and the greatest value of a key, by the values of the other keys."""
    if not is_numeric(standings.point[key] for standings in curve):
        return {}
    rows: dict[Label, list[Standings]] = {}
    for standings in sorted(curve, key=lambda each: float(each.point[key])):
        others = {other: value for other, value in standings.point.items() if other != key}
        rows.setdefault(Label("", others), []).append(standings)
    return {row: (points[0], points[-1]) for row, points in rows.items() if len(points) > 1}


def judge_trend(first: Standings, last: Standings, contender: str) -> Trend | None:
    """Return the verdict on the change of a contender's gap in per cent; None if it lacks one of the gaps.

    The change must exceed the margin of level, and what either of its searches could still gain. The trials
    must show it too, since the noise of the test samples is the same for all seeds.
    """
    if not all(math.isfinite(measure_difference(each, contender).percent.value) for each in (first, last)):
        return None
    before, after = _measure_shares(first, contender), _measure_shares(last, contender)
    changes = np.array([after.by_run[run] - before.by_run[run] for run in before.by_run if run in after.by_run])
    allowance = max(before.allowance, after.allowance)
    for trend, sign in ((Trend.WORSENS, 1), (Trend.IMPROVES, -1)):
        if sign * (after.validated - before.validated) <= allowance:
            continue
        if judge_final_differences(sign * changes, allowance, allowance).verdict is Verdict.BEHIND:
            return trend
    return Trend.OPEN


def changes_lead(first: Standings, last: Standings, contender: str) -> bool:
    """Return whether a contender is clearly ahead of the reference at one point, and clearly behind at the other."""
    pairs = filter(None, [_find_pair(first, contender), _find_pair(last, contender)])
    verdicts = {place.entry.scores.judge(reference.entry.scores) for place, reference in pairs}
    return verdicts == {str(Verdict.AHEAD), str(Verdict.BEHIND)}


def _measure_shares(standings: Standings, contender: str) -> _Shares:
    pair = _find_pair(standings, contender)
    assert pair
    scores, of_reference = (place.entry.scores for place in pair)
    size = abs(of_reference.estimate().interval.value)
    return _Shares(
        by_run={run: cost / size for run, cost in scores.subtract_costs(of_reference).items()},
        validated=scores.subtract_validated(of_reference) / size,
        allowance=(choose_margin(size) + scores.average_luck(of_reference)) / size,
    )

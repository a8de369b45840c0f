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

    The change must exceed the margin of level, and what either of its searches could still gain.
    """
    if not all(math.isfinite(measure_difference(each, contender).percent.value) for each in (first, last)):
        return None
    (before, allowance_before), (after, allowance_after) = (_list_shares(each, contender) for each in (first, last))
    changes = np.array([after[run] - before[run] for run in before if run in after])
    allowance = max(allowance_before, allowance_after)
    for trend, signed in ((Trend.WORSENS, changes), (Trend.IMPROVES, -changes)):
        if judge_final_differences(signed, allowance, allowance).verdict is Verdict.BEHIND:
            return trend
    return Trend.OPEN


def changes_lead(first: Standings, last: Standings, contender: str) -> bool:
    """Return whether a contender is clearly ahead of the reference at one point, and clearly behind at the other."""
    pairs = filter(None, [_find_pair(first, contender), _find_pair(last, contender)])
    verdicts = {place.entry.scores.judge(reference.entry.scores) for place, reference in pairs}
    return verdicts == {str(Verdict.AHEAD), str(Verdict.BEHIND)}


def _list_shares(standings: Standings, contender: str) -> tuple[dict[tuple[int, int], float], float]:
    """Return a contender's loss in each paired run, and its allowance, as shares of the reference's mean."""
    pair = _find_pair(standings, contender)
    assert pair
    place, reference = pair
    size = abs(reference.estimate.interval.value)
    shares = {run: cost / size for run, cost in place.entry.scores.subtract_costs(reference.entry.scores).items()}
    return shares, (choose_margin(size) + place.entry.scores.average_luck(reference.entry.scores)) / size

"""Our value of each published result, and whether it is within the tolerance."""

import math
from statistics import fmean
from typing import NamedTuple

from scripts.reproduce.published import Cell, Reproduction, Result
from scripts.tools.store import Store, Summary

REPRODUCED, MISSED, UNFINISHED = "reproduced", "missed", "runs are missing"


class Comparison(NamedTuple):
    """A published result beside ours."""

    reproduction: Reproduction
    cell: Cell
    result: Result
    values: list[float]  # of the seeds that have run; NaN where a run did not get there

    @property
    def mean(self) -> float:
        """Return our value."""
        return fmean(self.values)

    @property
    def verdict(self) -> str:
        """Return the verdict, which never rests on a part of the seeds."""
        if len(self.values) < len(self.reproduction.seeds):
            return UNFINISHED
        return REPRODUCED if abs(self.mean - self.result.value) <= self.result.tolerance else MISSED


def read_value(result: Result, summary: Summary) -> float:
    """Return a run's value of a result; NaN if it never gets there."""
    points = zip(summary["updates"], summary["values"], strict=True)
    curve = {update: value for update, value in points if value is not None}
    if result.first_below is not None:
        return float(min((update for update in curve if curve[update] < result.first_below), default=math.nan))
    if result.first_above is not None:
        return float(min((update for update in curve if curve[update] >= result.first_above), default=math.nan))
    return float(curve.get(result.at, math.nan))


def compare_results(reproduction: Reproduction, store: Store) -> list[Comparison]:
    """Return all published results of an experiment beside ours."""
    comparisons = []
    for cell in reproduction.cells:
        summaries = store.pick(reproduction.name, cell=cell.name)
        for result in cell.results:
            values = [read_value(result, summary) for summary in summaries]
            comparisons.append(Comparison(reproduction, cell, result, values))
    return comparisons

"""The phrases that the parts of an answer share."""

import math
from collections.abc import Iterable, Sequence

from distopt.analysis.standings import Measure, Ranking, Standings
from distopt.report.labels import Names
from distopt.schema.costs import COSTS, TIME, Axis


def join_names(names: Sequence[str], most: int = 5) -> str:
    """Return names as in `a, b and c`."""
    if len(names) > most:
        names = [*names[: most - 1], f"{len(names) - most + 1} others"]
    return f"{', '.join(names[:-1])} and {names[-1]}" if len(names) > 1 else "".join(names)


def join_clauses(clauses: Sequence[str]) -> str:
    """Return clauses as in `a, b, and c`."""
    return f"{', '.join(clauses[:-1])}, and {clauses[-1]}" if len(clauses) > 1 else clauses[0]


def name_count(counts: Iterable[int], noun: str) -> str:
    """Return the range of some counts, as in `1 seed` or `3 to 6 seeds`."""
    least, *others = sorted(set(counts))
    if others:
        return f"{least} to {others[-1]} {noun}s"
    return f"1 {noun}" if least == 1 else f"{least} {noun}s"


def name_workload(standings: Standings, names: Names) -> str:
    """Return what people call a workload; an only one may have no name."""
    return names.name_heading(standings.title or standings.workload)


def name_measure(measure: Measure) -> str:
    """Return the metric with its target, as in `test accuracy ≥ 0.95`."""
    metric = measure.metric.replace("_", " ")
    if measure.target is None or math.isnan(measure.target):
        return metric
    return f"{metric} {'≤' if measure.better == 'lower' else '≥'} {measure.target:.15g}"


def name_cost(axis: Axis, names: Names) -> str:
    """Return the heading of the cost to a target."""
    return "time to hold (s)" if axis == TIME else f"{names.find_cost(axis).noun} to hold"


def find_shared_cost(ranking: Ranking) -> Axis | None:
    """Return the cost of all workloads with a target, if they have the same."""
    axis, *others = {each.measure.axis for each in ranking.workloads if each.measure.is_timed} or {TIME}
    return None if others else axis


def name_own_measure(standings: Standings, ranking: Ranking) -> str:
    """Return the part of a workload's measure that the title of its table cannot give, such as `(≥ 0.95)`."""
    measures = [other.measure for other in ranking.workloads]
    measure = standings.measure
    if measure.is_timed and not find_shared_cost(ranking):
        return f"({COSTS[measure.axis].noun} to {name_measure(measure)})"
    if len(set(map(name_measure, measures))) == 1:
        return ""
    if name_shared_metric(ranking):
        measure = measure._replace(metric="")
    return f"({name_measure(measure).strip() or ('no target' if measure.is_timed else 'final')})"


def name_shared_metric(ranking: Ranking) -> str | None:
    """Return the metric of all workloads, if they have the same."""
    metric, *others = {standings.measure.metric for standings in ranking.workloads}
    return None if others else metric.replace("_", " ")


def name_row(contender: str, workloads: Sequence[Standings], names: Names) -> str:
    """Return a contender's title with what really ran, such as `ADAG (as AGN)`."""
    cases = {}
    for standings in workloads:
        if place := standings.find_place(contender):
            cases[standings.title or standings.workload] = place.entry.selection.special_cases
    return names.name_as_run(contender, cases)

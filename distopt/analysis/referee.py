"""A referee's questions, answered from the same runs: who leads at another target, by bytes, or with other weights?"""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from distopt.analysis.easier import choose_targets, find_overtaker
from distopt.analysis.evidence import LUCK
from distopt.analysis.findings import Finding
from distopt.analysis.goal import Goal
from distopt.analysis.standings import Place, Standings
from distopt.analysis.tuning.record import Record
from distopt.analysis.verdicts import Verdict
from distopt.errors import ResultsError
from distopt.metrics.convergence import curve
from distopt.records import AVERAGE
from distopt.runs.results import Run
from distopt.schema.costs import TIME, Axis

AVERAGING = "polynomial"  # what final runs evaluate beside the center


def choose_easier_target(run: Run, goal: Goal) -> float | None:
    """Return the value that a run had reached after about half of its time to the target."""
    assert goal.target is not None
    time_s = goal.measure_time_to_hold(run)
    values = curve(run.columns, goal.metric.name, goal.split)
    targets = choose_targets(values, time_s, goal.target, goal.sign) if math.isfinite(time_s) else []
    return targets[0] if targets else None


def question_target(
    standings: Standings, target: float, rank_at: Callable[[float], Standings], remedy: str
) -> Iterator[Finding]:
    """Yield a finding if the leader is clearly behind at another target; `remedy` has a place for its value."""
    leader, measure = standings.places[0], standings.measure
    assert measure.target is not None
    other = rank_at(target)
    rival = standings.find_place(find_overtaker(other, leader.name))
    if rival and rival.gap.verdict is not Verdict.SPECIAL_CASE:
        side = "easier" if (target < measure.target) == (measure.better == "higher") else "harder"
        fact = f"the order changes: {rival.name} leads at the {side} target {target:g}"
        yield Finding("target", None, f"{fact}; {remedy.format(f'{target:g}')}")


def question_bytes(
    standings: Standings, runs: Iterable[Run], rank_by: Callable[[Axis], Standings], remedy: str
) -> Iterator[Finding]:
    """Yield a finding if some runs differ in compression or the share of clients, and bytes give another leader."""
    varied = {str([run.config.get("compression"), run.config.get("clients", {}).get("share")]) for run in runs}
    if standings.measure.axis == TIME and len(varied) > 1:
        with suppress(ResultsError):  # a damaged table of commits, which times do not need
            by_bytes = rank_by("bytes")
            if by_bytes.leaders and standings.places[0].name not in [place.name for place in by_bytes.leaders]:
                yield Finding("bytes", None, f"by bytes, {by_bytes.places[0].name} leads; {remedy} cost=bytes")


def question_tuning(record: Record, runs: Mapping[Path, Run], *, hides_center: bool) -> Iterator[Finding]:
    """Yield the findings on a tuning's leader.

    Args:
        record: of one workload.
        runs: its final runs, by folder.
        hides_center: the leader evaluates other weights than its center, and some rival does not.
    """
    standings, goal = record.standings, record.goal
    median_folder = record.find_median_run(standings.places[0].name)
    if median_folder is None or not (standings.is_contested and standings.leaders and median_folder in runs):
        return

    def rank_at(target: float) -> Standings:
        return (record.rescored(goal._replace(target=target), runs) or record).standings

    def rank_by(axis: Axis) -> Standings:
        return (record.rescored(goal._replace(axis=axis), runs) or record).standings

    if goal.target is not None and (target := choose_easier_target(runs[median_folder], goal)) is not None:
        yield from question_target(standings, target, rank_at, "tune for it with target={}")
    if goal.target is not None:
        yield from question_bytes(standings, runs.values(), rank_by, "tune for them with")
    if not goal.metric.name.startswith(AVERAGE):
        yield from _question_weights(record, runs, runs[median_folder], hides_center=hides_center)


def _question_weights(record: Record, runs: Mapping[Path, Run], run: Run, *, hides_center: bool) -> Iterator[Finding]:
    metric = record.goal.metric.add_prefix(AVERAGE)
    with_average = {folder: each for folder, each in runs.items() if metric.name in each.columns}
    averaged = record.rescored(record.goal._replace(metric=metric), with_average)
    fact = _describe_change(record.standings, averaged) if averaged else None
    if not fact and hides_center:
        fact = f"{record.standings.places[0].name} may evaluate averaged weights, unlike its rivals"
    if fact:
        kind = run.config["evaluate"]["average"] or AVERAGING
        yield Finding("averaged", None, f"{fact}; tune for them with evaluate.average={kind} metric={metric.name}")


def _describe_change(standings: Standings, averaged: Record) -> str | None:
    """Return the rival that leads with averaged weights, or else the best of those that close half of their gap."""
    leader = averaged.standings.find_place(standings.places[0].name)
    first = averaged.standings.places[0]
    if leader is None or not first.estimate.can_lead:
        return None
    is_timed = standings.measure.is_timed
    is_overtaken = find_overtaker(averaged.standings, leader.name) if is_timed else leader.gap.verdict is Verdict.BEHIND
    for place in averaged.standings.places:
        before = standings.find_place(place.name)
        if before is None or before.is_leader or before.gap.verdict is Verdict.SPECIAL_CASE or place.estimate.setback:
            continue
        place = place._replace(gap=place.compare(leader))
        limit = max(_measure_gap(before, averaged.goal) / 2, LUCK if is_timed else 0.0)
        has_closed = (
            before.gap.verdict in (Verdict.BEHIND, Verdict.UNTESTED) and _measure_gap(place, averaged.goal) < limit
        )
        if place.name == first.name and (is_overtaken or has_closed):
            return f"with averaged weights, {place.name} leads"
        if has_closed:
            return f"with averaged weights, {place.name} closes most of its gap"
    return None


def _measure_gap(place: Place, goal: Goal) -> float:
    """Return the logarithm of a ratio of times, or by how much a final value is worse; infinite without a result."""
    value = place.gap.interval.value
    if place.estimate.setback or not math.isfinite(value):
        return math.inf
    return goal.sign * value if goal.target is None else math.log(value)

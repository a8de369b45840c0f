"""A referee's questions, answered from the same runs: who leads at another target, by bytes, or with other weights?"""

import math
from collections.abc import Iterator, Sequence
from contextlib import suppress

import numpy as np

from distopt.analysis.easier import choose_easier_target, choose_harder_target, find_overtaker, is_clearly_behind
from distopt.analysis.evidence import LUCK, Finals, Times
from distopt.analysis.findings import Finding
from distopt.analysis.goal import Goal
from distopt.analysis.standings import Entry, Place, Standings, rank
from distopt.analysis.verdicts import Verdict
from distopt.errors import ResultsError
from distopt.records import AVERAGE, MEAN_REPLICA, split_prefix
from distopt.runs.results import Run
from distopt.schema.costs import TIME

AVERAGING = "polynomial"  # what final runs evaluate beside the center


def question_standings(standings: Standings, goal: Goal, candidates: Sequence[Entry]) -> Iterator[Finding]:
    """Yield a finding for each other goal by which the whole runs of the candidates rank otherwise."""
    entries = [entry for entry in candidates if entry.runs and not any(map(_stops_after_holding, entry.runs))]
    names = {entry.name for entry in entries}
    if not (standings.is_contested and standings.leaders and standings.places[0].name in names):
        return
    prefix, _ = split_prefix(goal.metric.name)
    if not prefix:
        yield from _question_replicas(standings, goal, entries)
        yield from _question_average(standings, goal, entries)
    if goal.target is not None:
        yield from _question_bytes(standings, goal, entries)
        yield from _question_targets(standings, goal, entries)


def _stops_after_holding(run: Run) -> bool:
    """Return whether a run has only the evaluations that its own goal needs, as those of an advice have."""
    return bool(run.config["stop"].get("hold"))


def _rank_again(standings: Standings, entries: Sequence[Entry], goal: Goal) -> Standings:
    """Return the standings of some entries for another goal."""
    return _rank_scored(standings, [_score_again(entry, goal) for entry in entries], goal)


def _rank_scored(standings: Standings, entries: Sequence[Entry], goal: Goal) -> Standings:
    return rank(standings.measure._replace(target=goal.target, axis=goal.axis), entries)


def _score_again(entry: Entry, goal: Goal) -> Entry:
    """Return an entry with the scores of its runs for another goal. Times keep the luck of their search."""
    scores = [goal.score(run) for run in entry.runs]
    repetitions: dict[int, list[float]] = {}
    for run, score in zip(entry.runs, scores, strict=True):
        repetitions.setdefault(run.seed, []).append(score.value)
    by_search = [{seed: float(np.mean(values)) for seed, values in repetitions.items()}]
    entry = entry._replace(final=float(np.mean([score.last for score in scores])))
    if goal.target is None:
        return entry._replace(scores=Finals(by_search, goal.sign))
    return entry._replace(scores=entry.scores._replace(by_search=by_search))


def _question_targets(standings: Standings, goal: Goal, entries: Sequence[Entry]) -> Iterator[Finding]:
    """Yield who is clearly faster than the leader to an easier target, or else to a harder one."""
    easier = choose_easier_target(standings.places[0].entry.runs, goal)
    for side, target in (("easier", easier), ("harder", choose_harder_target(entries, goal))):
        if target is None:
            continue
        if rival := _find_new_leader(standings, _rank_again(standings, entries, goal._replace(target=target))):
            fact = f"the order changes: {rival} leads at the {side} target {target:g}"
            yield Finding("order", None, f"{fact}; rank by it with target={target:g}")
            return


def _question_bytes(standings: Standings, goal: Goal, entries: Sequence[Entry]) -> Iterator[Finding]:
    """Yield who clearly needs fewer bytes than the leader, if compression or the share of clients varies."""
    if goal.axis != TIME or len({_describe_savings(entry.runs[0]) for entry in entries}) < 2:
        return
    unbounded = [entry._replace(scores=Times([], entry.scores.luck)) for entry in entries]  # their limits are seconds
    with suppress(ResultsError):  # a damaged table of commits, which times do not need
        if rival := _find_new_leader(standings, _rank_again(standings, unbounded, goal._replace(axis="bytes"))):
            yield Finding("order", None, f"by bytes, {rival} leads; rank by them with cost=bytes")


def _describe_savings(run: Run) -> str:
    return str([run.config.get("compression"), run.config.get("clients", {}).get("share")])


def _find_new_leader(standings: Standings, other: Standings) -> str | None:
    """Return who overtakes the leader in other standings, unless the seeds leave that open or it is the same method."""
    leader = other.find_place(standings.places[0].name)
    rival = standings.find_place(find_overtaker(other, standings.places[0].name))
    if leader is None or rival is None:
        return None
    if leader.gap.verdict is Verdict.OPEN or rival.gap.verdict is Verdict.SPECIAL_CASE:
        return None
    return rival.name


def _question_replicas(standings: Standings, goal: Goal, entries: Sequence[Entry]) -> Iterator[Finding]:
    """Yield the first contender that only its workers' own models put clearly behind another."""
    own = _rank_replicas(standings, goal, entries)
    if own is None:
        return
    is_remedied = not any(entry.runs[0].served for entry in entries)  # a run with a server lacks that metric
    remedy = f"; rank by them with metric={MEAN_REPLICA}{goal.metric.name}" if is_remedied else ""
    for place in standings.ranked:
        again = own.find_place(place.name)
        if again is None or again.entry.runs[0].served:
            continue
        for ahead in own.ranked[: own.places.index(again)]:
            rival = standings.find_place(ahead.name)
            was_behind = rival is None or _is_shown_behind(place, rival, standings)
            if not was_behind and is_clearly_behind(again, ahead, own.measure):
                fact = f"by the workers' own models, {_describe_gap(again, ahead, own)}"
                yield Finding("replicas", None, fact + remedy)
                return


def _rank_replicas(standings: Standings, goal: Goal, entries: Sequence[Entry]) -> Standings | None:
    """Return the standings by the workers' own models; by their final values, if none of them holds the target."""
    own = goal.metric.add_prefix(MEAN_REPLICA)
    served = [entry for entry in entries if entry.runs[0].served]  # all their workers have the center
    gossiping = [entry for entry in entries if not entry.runs[0].served and own.name in entry.runs[0].columns]
    if not gossiping:
        return None
    for asked in (goal, goal._replace(target=None)):
        scored = [_score_again(entry, asked) for entry in served]
        scored += [_score_again(entry, asked._replace(metric=own)) for entry in gossiping]
        by_replicas = _rank_scored(standings, scored, asked)
        if by_replicas.leaders:
            return by_replicas
    return None


def _is_shown_behind(place: Place, rival: Place, standings: Standings) -> bool:
    """Return whether the table already has a contender after a rival, and does not call the two level or open."""
    is_after = standings.places.index(place) > standings.places.index(rival)
    return is_after and place.compare(rival).verdict not in (Verdict.LEVEL, Verdict.OPEN)


def _describe_gap(place: Place, ahead: Place, standings: Standings) -> str:
    if standings.measure.is_timed and place.estimate.can_lead and ahead.estimate.cost > 0:
        verb, extent = ("takes", "as long") if standings.measure.axis == TIME else ("costs", "as much")
        return f"{place.name} {verb} {place.estimate.cost / ahead.estimate.cost:.3g} times {extent} as {ahead.name}"
    return f"{ahead.name} is ahead of {place.name}, ending at {ahead.entry.final:.3g} against {place.entry.final:.3g}"


def _question_average(standings: Standings, goal: Goal, entries: Sequence[Entry]) -> Iterator[Finding]:
    """Yield the rival that leads with averaged weights, or else the best of those that close half of their gap."""
    metric = goal.metric.add_prefix(AVERAGE)
    entries = [entry for entry in entries if all(metric.name in run.columns for run in entry.runs)]
    if standings.places[0].name not in {entry.name for entry in entries}:
        return
    averaged = _rank_again(standings, entries, goal._replace(metric=metric))
    if change := _describe_change(standings, averaged, goal):
        kind = entries[0].runs[0].config["evaluate"]["average"]
        yield Finding("averaged", None, f"with averaged weights, {change}; {suggest_averaging(goal, kind)}")


def suggest_averaging(goal: Goal, kind: str = AVERAGING) -> str:
    """Return the remedy of a finding on averaged weights."""
    return f"rank by them with evaluate.average={kind} metric={AVERAGE}{goal.metric.name}"


def _describe_change(standings: Standings, averaged: Standings, goal: Goal) -> str | None:
    leader, first = averaged.find_place(standings.places[0].name), averaged.places[0]
    if leader is None or not first.estimate.can_lead:
        return None
    is_overtaken = find_overtaker(averaged, leader.name) is not None
    for place in averaged.places:
        before = standings.find_place(place.name)
        if before is None or before.is_leader or before.gap.verdict is Verdict.SPECIAL_CASE or place.estimate.setback:
            continue
        gap = _measure_gap(place._replace(gap=place.compare(leader)), goal)
        limit = max(_measure_gap(before, goal) / 2, LUCK if standings.measure.is_timed else 0.0)
        has_closed = before.gap.verdict in (Verdict.BEHIND, Verdict.UNTESTED) and gap < limit
        if place is first and (is_overtaken or has_closed):
            return f"{place.name} leads"
        if has_closed:
            return f"{place.name} closes most of its gap"
    return None


def _measure_gap(place: Place, goal: Goal) -> float:
    """Return the logarithm of a ratio of times, or by how much a final value is worse; infinite without a result."""
    value = place.gap.interval.value
    if place.estimate.setback or not math.isfinite(value):
        return math.inf
    return goal.sign * value if goal.target is None else math.log(value)

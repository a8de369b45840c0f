"""The findings on a sweep's standings. They concern the settings in the table, and never those that lost."""

import math
from collections import Counter
from collections.abc import Iterator, Sequence

from distopt.analysis.budgets import is_undertrained, suggest_longer_sweep
from distopt.analysis.comparison.contenders import RELEASE
from distopt.analysis.comparison.grouping import Group, rank_values
from distopt.analysis.comparison.untuned import list_untuned
from distopt.analysis.findings import Finding
from distopt.analysis.goal import Goal
from distopt.analysis.run_warnings import audit_end, audit_runs
from distopt.analysis.standings import Place, Standings
from distopt.analysis.tuning.recovered import stored_audit
from distopt.analysis.verdicts import Verdict
from distopt.errors import ResultsError, listed
from distopt.runs.health import Health, has_failed, read_health
from distopt.runs.results import Run, read_columns
from distopt.schema.costs import TIME

COARSE = 0.15  # share of a time by which it may be late without a finding
DENSER = 10  # times as many evaluations that the remedy asks for


def audit_workload(standings: Standings, goal: Goal) -> Iterator[Finding]:
    """Yield the findings on the runs of one workload."""
    for place in standings.places:
        yield from _count_failures(place, goal)
        yield from audit_runs(place.name, place.entry.runs)
        yield from audit_end(place.name, place.entry.runs, goal)
        if any(map(_has_lost_workers, place.entry.runs)):
            yield Finding("lost", place.name, "workers were lost; see events.parquet in the runs' folders")
    if goal.target is not None:
        yield from _check_resolution(standings)


def audit_group(group: Group) -> Iterator[Finding]:
    """Yield the findings on what sets the contenders of a group apart, besides their methods."""
    if untuned := list_untuned(group):
        yield Finding("untuned", None, f"untuned defaults ({listed(untuned, 5)}); see `distopt tune`")
    has_winner, lines = stored_audit(group.runs) or (True, [])  # of final runs that were taken out of an old tuning
    if not has_winner:
        yield Finding("audit", None, "; ".join(["the audit of their tuning names no winner", *lines]))


def audit_releases(runs: Sequence[Run]) -> Iterator[Finding]:
    """Yield a finding if several releases have made the runs."""
    releases = sorted({run.config[RELEASE] for run in runs}, key=lambda release: rank_values({RELEASE: release}))
    if len(releases) > 1:
        fact = f"the runs are of several releases ({listed(releases)})"
        yield Finding("releases", None, f"{fact}; the changelog says which results have changed between them")


def audit_updates(standings: Standings) -> Iterator[Finding]:
    """Yield a finding if updates are the cost, and synchronous methods meet ones that update after every commit."""
    runs = {place.name: place.entry.runs[0] for place in standings.ranked if place.entry.runs}
    single = [name for name, run in runs.items() if run.summary["commits"] == run.summary["updates"] > 0]
    single = [name for name in single if runs[name].info["workers"] > 1]
    is_mixed = single and len({run.optimizer for run in runs.values()}) > 1 and len(single) < len(runs)
    if standings.measure.is_timed and standings.measure.axis == "updates" and is_mixed:
        fact = f"an update of {listed(single)} is one worker's commit, and not a round"
        yield Finding("updates", None, f"{fact}; to count all commits alike, take cost=bytes")


def audit_budget(shown: Sequence[Run], every: Sequence[Run]) -> Iterator[Finding]:
    """Yield a finding if the budget ended most healthy runs of a table while they were still improving."""
    healthy = [run for run in shown if run.finished and not has_failed(run)]
    improving = list(filter(is_undertrained, healthy))
    if 2 * len(improving) > len(healthy):
        fact = f"{len(improving)} of these {len(shown)} runs were still improving"
        longer = suggest_longer_sweep(every)
        yield Finding("improving", None, f"{fact}; repeat all with {longer}" if longer else fact)


def _count_failures(place: Place, goal: Goal) -> Iterator[Finding]:
    runs = place.entry.runs
    failures = Counter(filter(None, (_classify_failure(run, goal) for run in runs)))
    for (kind, failure), count in failures.items():
        subject = f"{count} of {len(runs)} runs" if len(runs) > 1 else "the only run"
        yield Finding(kind, place.name, f"{subject} {failure}")


def _classify_failure(run: Run, goal: Goal) -> tuple[str, str] | None:
    if run.status == "diverged":
        return "unhealthy", "diverged"
    if not run.finished:
        return "unfinished", f"did not finish ({run.status})"
    if read_health(run) is Health.LEARNT_NOTHING:
        return "unhealthy", "learnt nothing"
    return ("unhealthy", "became unstable") if has_failed(run) or goal.is_lost_by(run) else None


def _has_lost_workers(run: Run) -> bool:
    """Return whether a real run lost workers. In simulation, failures belong to the workload."""
    try:
        return run.info["clock"] == "wall" and "lost" in read_columns(run.folder, "events", run.status)["kind"].tolist()
    except ResultsError:  # a comparison needs no events otherwise, so it does not fail for them
        return False


def _check_resolution(standings: Standings) -> Iterator[Finding]:
    """Yield a finding if evaluations are too far apart for a time, or if they alone leave the order open."""
    for place in standings.ranked:
        first, times, time_s = standings.places[0], place.entry.scores, place.estimate.interval.value
        is_coarse = 0 < time_s < math.inf and times.resolution_s > COARSE * time_s
        is_undecided = place is not first and (place.is_leader or place.gap.verdict is not Verdict.LEVEL)
        if is_coarse or (is_undecided and not times.is_later(first.entry.scores)):
            remedy = _suggest_evaluations(place.entry.runs[0])
            costs = "times" if standings.measure.axis == TIME else "costs"
            yield Finding("resolution", None, f"evaluations are too far apart for these {costs}; set {remedy}")
            return


def _suggest_evaluations(run: Run) -> str:
    evaluate = run.config.get("evaluate", {})
    if evaluate.get("every"):
        return "a smaller evaluate.every"
    if evaluate.get("start"):
        return "an evaluate.growth closer to 1"
    return f"evaluate.points={DENSER * evaluate.get('points', 1)}"

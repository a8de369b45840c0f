"""The findings on the runs of a table: those that failed or warn, and what makes their scores unlike or inexact."""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from weakref import WeakKeyDictionary

from distopt.analysis.easier import CLEAR
from distopt.analysis.findings import Finding
from distopt.analysis.goal import HOLD, Goal, Score
from distopt.analysis.standings import Place, Standings
from distopt.analysis.verdicts import Verdict
from distopt.errors import ResultsError, listed
from distopt.records import LEAK_REMEDY
from distopt.runs.health import Health, diagnose_run
from distopt.runs.results import Run, read_columns
from distopt.runs.unconverged import HEALTH, find_result_warnings, kind_of
from distopt.schema.costs import TIME

COARSE = 0.15  # share of a time by which it may be late without a finding
DENSER = 10  # times as many evaluations that the remedy asks for
_WARNINGS: WeakKeyDictionary[Run, list[tuple[str, str]]] = WeakKeyDictionary()  # they read the table of commits


def audit_runs(standings: Standings, goal: Goal) -> Iterator[Finding]:
    """Yield the findings on the settings in the table, and never on those that lost."""
    for place in standings.places:
        yield from _count_failures(place, goal)
        yield from _collect_warnings(place.name, place.entry.runs)
    if goal.target is not None:
        yield from _check_ends(standings, goal)
        yield from _check_resolution(standings)
        yield from _check_updates(standings)


def _count_failures(place: Place, goal: Goal) -> Iterator[Finding]:
    scores = place.entry.stored_scores or [goal.score(run) for run in place.entry.runs]
    failures = Counter(filter(None, map(_classify_failure, scores)))
    for (kind, failure), count in failures.items():
        subject = f"{count} of {len(scores)} runs" if len(scores) > 1 else "the only run"
        yield Finding(kind, place.name, f"{subject} {failure}")


def _classify_failure(score: Score) -> tuple[str, str] | None:
    """Return the kind and words of what went wrong with a run."""
    if score.ending == "re-timed":
        return None
    has_broken_off = score.ending == "failed" or math.isnan(score.last)
    if not score.unstable:
        return ("unfinished", "did not finish") if has_broken_off else None
    if has_broken_off:
        return "unstable", "diverged"
    if score.has_exploded:
        return "unstable", "became unstable and missed the target"
    return "unhealthy", "became unstable"


def _collect_warnings(contender: str, runs: Sequence[Run]) -> Iterator[Finding]:
    """Yield a finding for each warning about some runs of one setting."""
    alike: dict[tuple[str, str], dict[Run, str]] = {}
    for run in runs:
        if run not in _WARNINGS:
            _WARNINGS[run] = list(_list_warnings(run))
        for kind, warning in _WARNINGS[run]:
            alike.setdefault((kind, kind_of(warning)), {}).setdefault(run, warning)
    for (kind, _), by_run in alike.items():
        run, warning = next(iter(by_run.items()))
        if kind == "leak":  # of the data, and so of all contenders
            yield Finding(kind, None, warning)
            continue
        if len(by_run) < len(runs) or len(set(by_run.values())) > 1:
            warning = f"in {len(by_run)} of {len(runs)} runs, as with seed {run.seed}, {warning}"
        yield Finding(kind, contender, warning)


def _list_warnings(run: Run) -> Iterator[tuple[str, str]]:
    """Yield the kind and words of those about its result, and of all others that it has recorded.

    Runs that are unstable or were still improving have findings of their own, which depend on the goal or other runs.
    """
    of_result = find_result_warnings(run)
    yield from ((kind, warning) for kind, warning in of_result.items() if kind != HEALTH)
    diagnosis = diagnose_run(run)
    if diagnosis and diagnosis.health is Health.PAST_BEST:
        yield "past_best", f"{diagnosis.health}: {diagnosis.evidence}"
    if diagnosis and diagnosis.health is Health.LEARNT_NOTHING:
        yield "unhealthy", "it learnt nothing"
    if _has_lost_workers(run):
        yield "unfinished", "workers were lost; see events.parquet in the runs' folders"
    for warning in map(str, run.info.get("warnings") or ()):
        if warning not in of_result.values() and not warning.startswith(tuple(Health)):
            yield "leak" if LEAK_REMEDY in warning else "warning", warning


def _has_lost_workers(run: Run) -> bool:
    """Return whether a real run lost workers. In simulation, failures belong to the workload."""
    try:
        return run.info["clock"] == "wall" and "lost" in read_columns(run.folder, "events", run.status)["kind"].tolist()
    except ResultsError:  # a comparison needs no events otherwise, so it does not fail for them
        return False


def _check_ends(standings: Standings, goal: Goal) -> Iterator[Finding]:
    """Yield a finding for each contender most of whose runs end before the target has held for as long as usual.

    Its time can only be too low, which does not matter if it is clearly slower anyway. Another cost can also be too
    high, since a longer window that sends less may not have fitted into the budget.
    """
    for place in standings.ranked:
        if goal.axis == TIME and place.estimate.cost > CLEAR * standings.places[0].estimate.cost:
            continue
        late = [run.summary["time_s"] < HOLD * goal.measure_time_to_hold(run) < math.inf for run in place.entry.runs]
        if 2 * sum(late) > len(late):
            consequence = "the time may be too low" if goal.axis == TIME else "the cost depends on it"
            yield Finding("budget", place.name, f"the budget ends soon after the target, so {consequence}")


def _check_resolution(standings: Standings) -> Iterator[Finding]:
    """Yield a finding if evaluations are too far apart for a time, or if they alone leave the order open."""
    first = standings.places[0]
    for place in standings.ranked:
        times, time_s = place.entry.scores, place.estimate.interval.value
        if times.luck:  # a search spaces the evaluations itself, more closely than its luck
            return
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


def _check_updates(standings: Standings) -> Iterator[Finding]:
    """Yield a finding if updates are the cost, and synchronous methods meet ones that update after every commit."""
    if standings.measure.axis != "updates":
        return
    runs = {place.name: place.entry.runs[0] for place in standings.ranked if place.entry.runs}
    single = [name for name, run in runs.items() if _updates_after_every_commit(run)]
    if 0 < len(single) < len(runs) and len({run.optimizer for run in runs.values()}) > 1:
        fact = f"an update of {listed(single)} is one worker's commit, and not a round"
        yield Finding("conditions", None, f"{fact}; to count all commits alike, take cost=bytes")


def _updates_after_every_commit(run: Run) -> bool:
    return bool(run.info["workers"] > 1 and run.summary["commits"] == run.summary["updates"] > 0)

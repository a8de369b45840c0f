"""The warnings about the runs in a table, as findings on their contender."""

import math
from collections.abc import Iterator, Sequence
from weakref import WeakKeyDictionary

from distopt.analysis.findings import Finding
from distopt.analysis.goal import HOLD, Goal
from distopt.runs.health import Health, diagnose_run
from distopt.runs.results import Run
from distopt.runs.unconverged import HEALTH, find_result_warnings, kind_of
from distopt.schema.costs import TIME

_WARNINGS: WeakKeyDictionary[Run, list[tuple[str, str]]] = WeakKeyDictionary()  # they read the table of commits


def audit_end(contender: str, runs: Sequence[Run], goal: Goal) -> Iterator[Finding]:
    """Yield a finding if the budget limits another cost than time, as where a longer window would send still less."""
    if goal.target is not None and goal.axis != TIME:
        late = [run.summary["time_s"] < HOLD * goal.measure_time_to_hold(run) < math.inf for run in runs]
        if 2 * sum(late) > len(runs):
            yield Finding("late", contender, "the budget ends soon after the target, so the cost depends on it")


def audit_runs(contender: str, runs: Sequence[Run]) -> Iterator[Finding]:
    """Yield a finding for each warning about some runs of one setting."""
    alike: dict[tuple[str, str], dict[Run, str]] = {}
    for run in runs:
        if run not in _WARNINGS:
            _WARNINGS[run] = list(_list_warnings(run))
        for kind, warning in _WARNINGS[run]:
            alike.setdefault((kind, kind_of(warning)), {}).setdefault(run, warning)
    for (kind, _), by_run in alike.items():
        run, warning = next(iter(by_run.items()))
        if len(by_run) < len(runs) or len(set(by_run.values())) > 1:
            warning = f"in {len(by_run)} of {len(runs)} runs, as with seed {run.seed}, {warning}"
        yield Finding(kind, contender, warning)


def _list_warnings(run: Run) -> Iterator[tuple[str, str]]:
    """Yield the kind and words of those about its result, and of all others that it has recorded.

    Runs that failed or were still improving have findings of their own, which depend on the goal and the other runs.
    """
    of_result = find_result_warnings(run)
    yield from ((kind, warning) for kind, warning in of_result.items() if kind != HEALTH)
    if (diagnosis := diagnose_run(run)) and diagnosis.health is Health.PAST_BEST:
        yield "past_best", f"{diagnosis.health}: {diagnosis.evidence}"
    for warning in map(str, run.info.get("warnings") or ()):
        if warning not in of_result.values() and not warning.startswith(tuple(Health)):
            yield "warning", warning

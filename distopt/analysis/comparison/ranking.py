"""The ranking of a whole comparison. Nothing after this needs to know whether a sweep or a tuning made the runs."""

from collections.abc import Iterable, Sequence

from distopt.analysis.comparison.audit import audit_budget, audit_group, audit_releases
from distopt.analysis.comparison.contests import Methods, name_methods, name_workload_rivals, pool_sweeps, rank_sweep
from distopt.analysis.comparison.grouping import Group
from distopt.analysis.comparison.tuned import rank_tuning
from distopt.analysis.findings import Finding
from distopt.analysis.goal import HOLD, Goal
from distopt.analysis.standings import Ranking, Standings
from distopt.runs.results import Run

OWN_TARGETS = Finding("conditions", None, "each row has its own target; to rank them, set target=VALUE")


def rank_groups(groups: Sequence[Group], goals: Sequence[Goal]) -> Ranking:
    """Return the standings on all workloads of some groups, each ranked for its goal, with all findings."""
    sweeps = [group for group in groups if not group.tuning]
    methods = name_methods(sweeps)
    asked = [(group, goal) for group, goal in zip(groups, goals, strict=True) if not group.tuning]
    pools = pool_sweeps(asked, methods)
    ranked = [(standings, goal) for group, goal in pools for standings in _rank_and_audit(group, goal, methods)]
    shared_findings = list(audit_releases([run for group in groups for run in group.runs]))
    if len(pool_sweeps([(group, goal._replace(target=None)) for group, goal in asked], methods)) < len(pools):
        shared_findings.append(OWN_TARGETS)
    for group, goal in zip(groups, goals, strict=True):
        ranked += [(standings, goal) for standings in rank_tuning(group, goal)] if group.tuning else ()
    if sum(len(group.configurations) for group in groups) > 1:
        shown = _list_runs(standings for standings, goal in ranked if _depends_on_ends(standings, goal))
        shared_findings += audit_budget(shown, [run for group in sweeps for run in group.runs])
    workloads = [standings.add_findings(shared_findings) for standings, _ in ranked]
    rows: list[str] = [method.rival for group, _ in pools for method in name_workload_rivals(group, methods).values()]
    rows += [each.name for group in groups for each in group.configurations if each.runs not in methods]
    return Ranking.join(workloads, rows)


def _rank_and_audit(group: Group, goal: Goal, methods: Methods) -> list[Standings]:
    of_group: list[Finding] = list(audit_group(group))
    workloads = rank_sweep(group, goal, methods)
    return [standings.add_findings(of_group) for standings in workloads]


def _depends_on_ends(standings: Standings, goal: Goal) -> bool:
    """Return whether the ends of the runs decide a table: its final values, or a target that a sweep holds late."""
    if goal.target is None:
        return True
    if standings.places[0].entry.selection.searches:
        return False
    return any(run.summary["time_s"] < HOLD * goal.measure_time_to_hold(run) for run in _list_runs([standings]))


def _list_runs(workloads: Iterable[Standings]) -> list[Run]:
    return [run for standings in workloads for place in standings.places for run in place.entry.runs]

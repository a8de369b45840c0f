"""The one audit of a workload's standings, whether a sweep, a tuning, a study or an advice has made their runs.

Only the checks of how settings were chosen are elsewhere: those of trials in `tuning/audit.py`, and those of a grid
in `comparison/audit.py`.
"""

from collections.abc import Sequence

from distopt.analysis.audit.referee import question_standings
from distopt.analysis.audit.runs import audit_runs
from distopt.analysis.findings import Finding
from distopt.analysis.goal import Goal
from distopt.analysis.standings import Entry, Standings


def audit_standings(standings: Standings, goal: Goal, candidates: Sequence[Entry] = ()) -> Standings:
    """Return standings with the findings on their runs, as far as these are stored, and without those that are moot.

    Args:
        standings: with the findings on how their settings were chosen.
        goal: by which they are ranked.
        candidates: all settings of a sweep, of which another goal may choose others; by default those in the table.
    """
    candidates = candidates or [place.entry for place in standings.places]
    findings = [*standings.findings, *audit_runs(standings, goal), *question_standings(standings, goal, candidates)]
    audited = standings._replace(findings=list(dict.fromkeys(findings)))
    return audited._replace(findings=[finding for finding in audited.findings if not _is_moot(finding, audited)])


def _is_moot(finding: Finding, standings: Standings) -> bool:
    """Return whether a finding says that a searched contender might do better, where that would change nothing."""
    place = standings.find_place(finding.optimizer)
    if finding.kind not in ("edge", "rounds") or place is None or not place.entry.selection.searches:
        return False
    if finding.kind == "rounds":
        holds_target = standings.measure.is_timed and place.estimate.can_lead
        if holds_target or place.entry.selection.special_cases:
            return True
    if place is standings.places[0]:
        return standings.is_contested and not standings.undecided
    return finding not in standings.objections

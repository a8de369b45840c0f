"""The findings on a whole comparison, and on how a sweep chose its settings; `analysis.audit` has all others."""

from collections.abc import Iterator, Sequence

from distopt.analysis.budgets import suggest_longer_sweep
from distopt.analysis.comparison.contenders import RELEASE
from distopt.analysis.comparison.grouping import Group, rank_values
from distopt.analysis.findings import Finding
from distopt.errors import listed
from distopt.migrations.audits import read_audit
from distopt.runs.health import has_failed
from distopt.runs.results import Run
from distopt.runs.unconverged import is_undertrained


def audit_group(group: Group) -> Iterator[Finding]:
    """Yield the findings on how the settings of a sweep were chosen."""
    has_winner, lines = read_audit([run.folder for run in group.runs]) or (True, [])
    if not has_winner:
        yield Finding("audit", None, "; ".join(["the audit of their tuning names no winner", *lines]))


def audit_releases(runs: Sequence[Run]) -> Iterator[Finding]:
    """Yield a finding if several releases have made the runs."""
    releases = sorted({run.config[RELEASE] for run in runs}, key=lambda release: rank_values({RELEASE: release}))
    if len(releases) > 1:
        fact = f"the runs are of several releases ({listed(releases)})"
        yield Finding("conditions", None, f"{fact}; the changelog says which results have changed between them")


def audit_budget(shown: Sequence[Run], swept: Sequence[Run]) -> Iterator[Finding]:
    """Yield a finding if the budget ended most healthy runs of a table while they were still improving."""
    healthy = [run for run in shown if run.finished and not has_failed(run)]
    improving = list(filter(is_undertrained, healthy))
    if 2 * len(improving) > len(healthy):
        fact = f"{len(improving)} of these {len(shown)} runs were still improving"
        longer = suggest_longer_sweep(swept) if set(improving) <= set(swept) else None
        yield Finding("budget", None, f"{fact}; repeat all with {longer}" if longer else fact)

"""The findings that a search stores, since they need its final runs or its methods."""

from collections.abc import Sequence

from distopt.analysis.audit.referee import suggest_averaging
from distopt.analysis.comparison.concealed import Concealer
from distopt.analysis.findings import Finding
from distopt.analysis.tuning.record import Record
from distopt.config import validate
from distopt.records import AVERAGE
from distopt.runs.results import load_all
from distopt.search.tuning.contenders import Contender
from distopt.training.pipeline.stages import sketch_exchange
from distopt.training.spec.resolve import resolve_exchange


def audit_final_runs(record: Record, contenders: Sequence[Contender]) -> list[Finding]:
    """Return what the audit finds in the final runs, as far as these are still stored."""
    folders = [folder for label in record.contenders for folder in record.finals(label)]
    runs, _ = load_all([folder for folder in folders if folder.is_dir()])
    concealer = Concealer(runs)
    findings = record.audit_runs({run.folder: concealer.conceal_run(run) for run in runs})
    if not any(finding.kind == "averaged" for finding in findings) and _leads_by_own_weights(record, contenders):
        fact = f"{record.standings.places[0].name} may evaluate averaged weights, unlike its rivals"
        findings.append(Finding("averaged", None, f"{fact}; {suggest_averaging(record.goal)}"))
    return findings


def _leads_by_own_weights(record: Record, contenders: Sequence[Contender]) -> bool:
    """Return whether the leader evaluates other weights than its center, and some rival does not."""
    if len(contenders) < 2 or not record.standings.leaders or record.goal.metric.name.startswith(AVERAGE):
        return False
    hiding = {contender.label for contender in contenders if _hides_center(contender)}
    return record.standings.places[0].name in hiding and len(hiding) < len(contenders)


def _hides_center(contender: Contender) -> bool:
    """Return whether a method has a center, but evaluates a result of its own."""
    rules = sketch_exchange(resolve_exchange(validate(contender.config())))
    return rules.result is not None and rules.peers is None

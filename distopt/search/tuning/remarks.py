"""The findings that need a search's final runs: their warnings, and the answers to a referee's questions."""

from collections.abc import Sequence
from pathlib import Path

from distopt.analysis.comparison.concealed import Concealer
from distopt.analysis.findings import Finding
from distopt.analysis.referee import question_tuning
from distopt.analysis.run_warnings import audit_end, audit_runs
from distopt.analysis.tuning.record import Record
from distopt.config import validate
from distopt.runs.results import Run, load_all
from distopt.search.tuning.contenders import Contender
from distopt.training.pipeline.stages import sketch_exchange
from distopt.training.spec.resolve import resolve_exchange


def audit_final_runs(record: Record) -> list[Finding]:
    """Return the warnings about each contender's final runs, as far as these are still stored."""
    findings: list[Finding] = []
    for label in record.contenders:
        runs = _load_stored(record.finals(label))
        findings += audit_runs(label, list(map(Concealer(runs).conceal_run, runs)))
        findings += audit_end(label, runs, record.goal)
    return findings


def ask_referee(record: Record, contenders: Sequence[Contender]) -> list[Finding]:
    """Return the findings of `question_tuning`, likewise."""
    if len(contenders) < 2:
        return []
    runs = _load_stored([folder for label in record.contenders for folder in record.finals(label)])
    hiding = {contender.label for contender in contenders if _hides_center(contender)}
    hides_center = record.standings.places[0].name in hiding and len(hiding) < len(contenders)
    return list(question_tuning(record, {run.folder: run for run in runs}, hides_center=hides_center))


def _load_stored(folders: Sequence[Path]) -> list[Run]:
    return load_all([folder for folder in folders if folder.is_dir()])[0]


def _hides_center(contender: Contender) -> bool:
    """Return whether a method has a center, but evaluates a result of its own."""
    rules = sketch_exchange(resolve_exchange(validate(contender.config())))
    return rules.result is not None and rules.peers is None

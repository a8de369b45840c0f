"""What a tuning knows for the referee's questions: its final runs, and what each method evaluates."""

from collections.abc import Sequence

from distopt.analysis.findings import Finding
from distopt.analysis.referee import question_tuning
from distopt.analysis.tuning.record import Record
from distopt.config import validate
from distopt.runs.results import load_all
from distopt.search.tuning.contenders import Contender
from distopt.training.pipeline.stages import sketch_exchange
from distopt.training.spec.resolve import resolve_exchange


def ask_referee(record: Record, contenders: Sequence[Contender]) -> list[Finding]:
    """Return the findings of `question_tuning`, as far as the final runs are still stored."""
    if len(contenders) < 2:
        return []
    runs, _ = load_all([folder for label in record.contenders for folder in record.finals(label) if folder.is_dir()])
    hiding = {contender.label for contender in contenders if _hides_center(contender)}
    hides_center = record.standings.places[0].name in hiding and len(hiding) < len(contenders)
    return list(question_tuning(record, {run.folder: run for run in runs}, hides_center=hides_center))


def _hides_center(contender: Contender) -> bool:
    """Return whether a method has a center, but evaluates a result of its own."""
    rules = sketch_exchange(resolve_exchange(validate(contender.config())))
    return rules.result is not None and rules.peers is None

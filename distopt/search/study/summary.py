"""The result of a study, from what its searches have found so far."""

import shlex
from collections.abc import Sequence
from dataclasses import replace

from distopt.analysis.names import short_name
from distopt.analysis.tuning.record import Membership, Record
from distopt.analysis.tuning.result import TuningResult
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import spell_override
from distopt.search.study.carry_out import Result
from distopt.search.study.plan import Study
from distopt.search.tuning.contenders import Contender
from distopt.settings import METHOD


def collect_study(study: Study, results: Sequence[Result]) -> TuningResult:
    """Return the reported workloads among some results as one tuning, whose workloads have names."""
    reported = [result for result in results if result.workload.name not in study.asked.unreported]
    records = [_describe_workload(result, study.asked.question) for result in reported]
    if len(results) < len(study.asked.workloads):
        done = f"{len(results)} of {len(study.asked.workloads)} workloads are done"
        note = f"the study is unfinished: {done}; repeat its command to resume"
        records = [replace(record, notes=(*record.notes, note)) for record in records]
    settings = reported[0].workload.settings._asdict() if reported else {}
    return TuningResult(study.output, records, settings, tuple(record.title for record in records))


def _describe_workload(result: Result, question: str) -> Record:
    workload = result.workload
    fixed = {contender.label: _spell_fixed(contender) for contender in workload.contenders}
    membership = Membership(workload.name, question, str(workload.overrides), result.sources, fixed)
    return replace(result.record, study=membership)


def _spell_fixed(contender: Contender) -> str:
    """Return what a label does not say: the inner optimizer, unsearched hyperparameters, and an optimizer's file."""
    config = contender.config()
    fixed = Overrides({"local": config.local.name}).merge(contender.overrides.select(*METHOD))
    if short_name(fixed["optimizer"]) != fixed["optimizer"]:
        return shlex.join(fixed.merge(Overrides.parse([spell_override("optimizer", config.optimizer.name)])).to_args())
    return shlex.join(fixed.filter(lambda key: key != "optimizer").to_args())

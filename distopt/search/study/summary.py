"""The result of a study, from what its searches have found so far."""

import shlex
from collections.abc import Sequence
from dataclasses import replace

from distopt.analysis.tuning.record import Membership, Record
from distopt.analysis.tuning.result import TuningResult
from distopt.runs.code import short_name
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import spell_override
from distopt.search.study.agenda import Agenda
from distopt.search.study.carry_out import Result
from distopt.search.study.curves import find_varied_number, list_varied_keys
from distopt.search.study.plan import Study
from distopt.search.tuning.contenders import Contender
from distopt.settings import METHOD


def collect_study(study: Study, agenda: Agenda, results: Sequence[Result]) -> TuningResult:
    """Return the reported workloads among some results as one tuning, whose workloads have names."""
    unreported = study.asked.unreported
    reported = [result for result in results if agenda.entries[result.workload.name].origin not in unreported]
    records = [_describe_workload(result, agenda, study.asked.question) for result in _place_on_curve(reported)]
    if len(results) < len(agenda.entries):
        done = f"{len(results)} of {len(agenda.entries)} workloads are done"
        note = f"the study is unfinished: {done}; repeat its command to resume"
        records = [replace(record, notes=(*record.notes, note)) for record in records]
    settings = reported[0].workload.settings._asdict() if reported else {}
    return TuningResult(study.output, records, settings, tuple(record.title for record in records))


def _place_on_curve(results: Sequence[Result]) -> Sequence[Result]:
    """Return results as the points of a curve, if their workloads have the same goal and differ in one number."""
    workloads = [result.workload for result in results]
    key = find_varied_number([workload.overrides for workload in workloads])
    goals = {(result.goal.measure, result.goal.target, result.goal.axis) for result in results}
    if key is None or len(goals) > 1 or any(workload.listed for workload in workloads):
        return results
    varied = list_varied_keys(workloads)
    points = [workload._replace(listed={key: workload.overrides[key]}, varied=varied) for workload in workloads]
    return [result._replace(workload=point) for result, point in zip(results, points, strict=True)]


def _describe_workload(result: Result, agenda: Agenda, question: str) -> Record:
    workload = result.workload
    fixed = {contender.label: _spell_fixed(contender) for contender in workload.contenders}
    sources = tuple(name for name in agenda.find_group(workload.name) if name != workload.name)
    return replace(result.record, study=Membership(workload.name, question, str(workload.overrides), sources, fixed))


def _spell_fixed(contender: Contender) -> str:
    """Return what a label does not say: the inner optimizer, unsearched hyperparameters, and an optimizer's file."""
    config = contender.config()
    fixed = Overrides({"local": config.local.name}).merge(contender.overrides.select(*METHOD))
    if short_name(fixed["optimizer"]) != fixed["optimizer"]:
        return shlex.join(fixed.merge(Overrides.parse([spell_override("optimizer", config.optimizer.name)])).to_args())
    return shlex.join(fixed.filter(lambda key: key != "optimizer").to_args())

"""A tuning from its overrides to its records. Each point of a curve is a workload, as those of a study are."""

from collections.abc import Sequence
from pathlib import Path

from rich.console import Console

from distopt import plugins
from distopt.analysis.tuning.result import TuningResult, sort_records
from distopt.analysis.tuning.stored_study import write_study
from distopt.config import request
from distopt.config.identity import contents
from distopt.errors import ConfigError
from distopt.launchers.interface import is_virtual
from distopt.schema import is_searchable
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import quoted
from distopt.search.points import Point, list_points, split_keys
from distopt.search.study import file
from distopt.search.study.carry_out import (
    Agenda,
    Entry,
    Result,
    carry_out,
    plan_agenda,
)
from distopt.search.study.plan import Study, plan
from distopt.search.study.shared_searches import share_searches
from distopt.search.study.summary import collect_study
from distopt.search.tuning import settings
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.workload import Entrants, Workload, build_workload
from distopt.system.files import formats
from distopt.training.plan.loading import reusing

OUTPUT = Overrides({"output": "tuning"})  # apart from other runs, as there are many


@plugins.frozen()
@reusing(contents)
def tune(arguments: Sequence[str], config_dir: str | None = None, console: Console | None = None) -> TuningResult:
    """Tune as `distopt tune` does without a study's file.

    Args:
        arguments: the overrides of the command.
        config_dir: the user's own configuration files.
        console: shows warnings and the progress; None: nothing is shown.

    Raises:
        ConfigError: anything wrong with the overrides, before a run starts.
        Interrupted: by a stop signal; calling this again resumes.
    """
    workloads = build_workloads(request.parse_request(arguments), config_dir)
    agenda = _list_agenda(workloads)
    results = carry_out(agenda, console or Console(quiet=True))
    records = sort_records([result.record for result in results])
    return TuningResult(agenda.folder, records, workloads[0].settings._asdict())


def plan_study(name: str, arguments: Sequence[str], config_dir: str | None) -> Study:
    """Read and check a study; raises ConfigError, or ResultsError if its folder has a newer format."""
    study = plan(file.read(name, arguments), config_dir)
    formats.check_folder("study", study.output)
    return study


@plugins.frozen()
def run_study(study: Study, console: Console, *, any_code: bool = False) -> TuningResult:
    """Tune on every workload of a study, and store its result after each; see `carry_out`."""

    def store(results: Sequence[Result]) -> None:
        so_far = collect_study(study, results)
        if so_far.records:
            write_study(so_far)

    return collect_study(study, carry_out(plan_agenda(study), console, store, any_code=any_code))


def _list_agenda(workloads: Sequence[Workload]) -> Agenda:
    """Return workloads that are all tuned for the goal of the first, and then try each other's best settings."""
    first = workloads[0]
    if len(workloads) == 1:
        entry = Entry("", first.settings, len(first.contenders))
        return Agenda(first.folder, {"": entry}, lambda *_: first._replace(name=""))
    formats.check_folder("study", first.folder.parent)
    by_name = {workload.name: workload for workload in workloads}

    def build(name: str, done: Sequence[Result]) -> Workload:
        workload = by_name[name]
        if not (done and workload.settings.share):
            return workload
        if (target := done[0].goal.target) is None:
            raise ConfigError(f"target={first.settings.target}: no trial finished with {first.overrides}; give a value")
        goal = workload.goal._replace(target=target)
        return workload._replace(settings=workload.settings._replace(target=target), goal=goal)

    entries = {each.name: Entry(str(each.overrides), each.settings, len(each.contenders)) for each in workloads}
    return Agenda(first.folder.parent, entries, build, [list(by_name)])


def build_workloads(overrides: Overrides, config_dir: str | None = None) -> list[Workload]:
    """Return a checked workload for each point; raises ConfigError."""
    named_keys, overrides = split_keys(overrides)
    search, shared = settings.read_settings(OUTPUT.merge(overrides), config_dir)
    workloads = [_build_point(point, search, config_dir) for point in list_points(named_keys, shared, config_dir)]
    if len(workloads) == 1:
        return workloads
    _check_one_metric(workloads)
    varied = _list_varied_keys(workloads)
    return share_searches([workload._replace(varied=varied) for workload in workloads])


def _build_point(point: Point, search: settings.Settings, config_dir: str | None) -> Workload:
    values = Overrides(point.values)
    contenders = build_contenders(point.request, config_dir)
    config = contenders[0].config()
    if values.select("cluster") and not is_virtual(config):
        raise ConfigError(f"{values.select('cluster')}: only simulation uses a cluster model; set launcher=sim")
    if values:
        output = {"output": quoted(str(Path(config.output) / point.name))}
        contenders = build_contenders(point.request.merge(output), config_dir)
    pinned = tuple(filter(is_searchable, values))
    contenders = [contender._replace(pinned=pinned) for contender in contenders]
    workload = build_workload(Entrants({"": contenders}), search, point.name, values)  # as one: none is left out
    if "cluster" in values:  # a file that inherits from a preset has that one's name
        workload = workload._replace(shared={**workload.shared, "cluster.name": point.request["cluster"]})
    return workload._replace(listed=point.values)


def _check_one_metric(workloads: Sequence[Workload]) -> None:
    first, *others = workloads
    for other in others:
        if other.goal.measure != first.goal.measure:
            fact = f"is judged by the {other.goal.measure}, and {first.overrides} by the {first.goal.measure}"
            raise ConfigError(f"{other.overrides}: {fact}; give a metric that both have, or write a study")


def _list_varied_keys(workloads: Sequence[Workload]) -> tuple[str, ...]:
    """Return the settings in which workloads differ: the listed ones, and all that follow from these."""
    keys = set().union(*(workload.shared for workload in workloads))
    return tuple(key for key in sorted(keys) if len({workload.shared.get(key) for workload in workloads}) > 1)

"""A tuning from its overrides to its records. Lists of worker counts or clusters make it a study of these workloads."""

import re
from collections.abc import Callable, Sequence
from itertools import product
from pathlib import Path

from rich.console import Console

from distopt import plugins
from distopt.analysis.tuning.result import TuningResult
from distopt.config import request
from distopt.config.identity import contents
from distopt.errors import ConfigError
from distopt.launchers.interface import is_virtual
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import quoted
from distopt.search.study import file
from distopt.search.study.carry_out import (
    Agenda,
    Entry,
    Result,
    carry_out,
    plan_agenda,
)
from distopt.search.study.one_worker import share_one_worker
from distopt.search.study.plan import Study, plan
from distopt.search.tuning import settings
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.workload import Entrants, Workload, build_workload
from distopt.system.files import formats
from distopt.training.plan.loading import reusing

OUTPUT = Overrides({"output": "tuning"})  # apart from other runs, as there are many
LISTS = {"cluster": "wan,stragglers", "workers": "4,8,16"}  # with an example
MOST = 100  # values of a list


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
    return TuningResult(agenda.folder, [result.record for result in results], workloads[0].settings._asdict())


def plan_study(name: str, arguments: Sequence[str], config_dir: str | None) -> Study:
    """Read and check a study; raises ConfigError, or ResultsError if its folder has a newer format."""
    study = plan(file.read(name, arguments), config_dir)
    formats.check_folder("study", study.output)
    return study


@plugins.frozen()
def run_study(
    study: Study, console: Console, on_result: Callable[[list[Result]], object], *, any_code: bool = False
) -> list[Result]:
    """Tune on every workload of a study, and return the reported ones, which `on_result` gets too; see `carry_out`."""
    reported: list[Result] = []

    def report(results: Sequence[Result]) -> None:
        reported[:] = [result for result in results if result.workload.name not in study.asked.unreported]
        if reported:
            on_result(list(reported))

    carry_out(plan_agenda(study), console, report, any_code=any_code)
    return reported


def collect_study(study: Study, results: Sequence[Result]) -> TuningResult:
    """Return the results of a study as those of one tuning, whose workloads have names."""
    records, names = [result.record for result in results], tuple(result.workload.name for result in results)
    return TuningResult(study.output, records, results[0].workload.settings._asdict(), names)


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
    """Return a checked workload for each combination of the listed clusters and worker counts; raises ConfigError."""
    search, shared = settings.read_settings(OUTPUT.merge(overrides), config_dir)
    lists = _read_lists(shared)
    workloads: dict[tuple[str, int], Workload] = {}
    for values in product(*lists.values()):
        place = Overrides(dict(zip(lists, values, strict=True)))
        name = "_".join(re.sub(r"[^\w.]+", "-", argument) for argument in place.to_args())
        contenders = build_contenders(shared.merge(place), config_dir)
        config = contenders[0].config()
        if "cluster" in place and not is_virtual(config):
            raise ConfigError(f"cluster={shared['cluster']}: only simulation uses a cluster model; set launcher=sim")
        if place:
            output = {"output": quoted(str(Path(config.output) / name))}
            contenders = build_contenders(shared.merge(place, output), config_dir)
        workload = build_workload(Entrants({"": contenders}), search, name, place)  # as one, so that none is left out
        if "cluster" in place:  # a file that inherits from a preset has that one's name
            workload = workload._replace(shared={**workload.shared, "cluster.name": place["cluster"]})
        workloads[workload.shared.get("cluster.name", ""), int(workload.shared["workers"])] = workload
    ordered = [workloads[key] for key in sorted(workloads)]
    return share_one_worker(ordered) if len(ordered) > 1 else ordered


def _read_lists(overrides: Overrides) -> dict[str, list[str]]:
    """Return the listed clusters and worker counts."""
    lists = {}
    for key in sorted(request.select_sweeps(overrides).keys() & LISTS):
        lists[key] = request.list_values(key, overrides[key], MOST + 1)
        if not 0 < len(lists[key]) <= MOST:
            raise ConfigError(f"{key}={overrides[key]}: give a list of up to {MOST}, such as {key}={LISTS[key]}")
    return lists

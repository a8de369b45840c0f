"""The workloads of one command in their order, and how many runs they take."""

from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from distopt.analysis.goal import Goal
from distopt.errors import ConfigError
from distopt.runner.estimate import duration
from distopt.runner.finished import History
from distopt.runner.placement import count_processes
from distopt.runs.provenance import cores
from distopt.schema.overrides import Overrides
from distopt.search.study.curves import find_neighbours
from distopt.search.study.plan import Study
from distopt.search.tuning.settings import Settings
from distopt.search.tuning.workload import Workload
from distopt.system import gpus, process
from distopt.system.files import formats


class Entry(NamedTuple):
    """What is known of a workload before its turn."""

    title: str
    settings: Settings
    contenders: int  # without those whose search an earlier workload has made
    neighbour: str | None = None  # the workload from whose best settings its searches start
    origin: str = ""  # the study's workload of which it is a point

    @property
    def search_settings(self) -> Settings:
        """The settings with which it is searched."""
        return self.settings if self.neighbour is None else self.settings.follow_neighbour()

    @property
    def runs(self) -> int:
        """Those of all its contenders; see `Settings.runs`."""
        return self.contenders * self.search_settings.runs

    @property
    def trials(self) -> int:
        """The trials and final runs of its searches, and the trials that derive its goal."""
        settings = self.search_settings
        for_goal = settings.trials if settings.derived else 0
        return for_goal + self.contenders * settings.searches * settings.trials_and_finals


class Agenda(NamedTuple):
    """The workloads of one command."""

    folder: Path
    entries: Mapping[str, Entry]  # by name, in their order
    build: Callable[[str, Mapping[str, Goal]], Workload]  # from its name, and the goals of those before it
    groups: Sequence[Sequence[str]] = ()  # of workloads that have a common final stage

    def find_group(self, name: str) -> Sequence[str]:
        """Return the workloads with which one has its final stage, and itself."""
        return next((group for group in self.groups if name in group), [name])

    @property
    def is_bounded(self) -> bool:
        """Whether its runs have an upper bound. Those for a target are many and short, and their number varies."""
        return all(entry.settings.target is None and not entry.settings.derived for entry in self.entries.values())

    def describe_runs(self) -> str:
        """Return the number of runs in words."""
        return (
            f"{'at most' if self.is_bounded else 'about'} {sum(entry.runs for entry in self.entries.values()):,} runs"
        )


def plan_agenda(study: Study) -> Agenda:
    """Return the points of all workloads. One of a study without a list is built only when its turn comes."""
    entries: dict[str, Entry] = {}
    built: dict[str, Workload] = {}
    for name in study.asked.workloads:
        if name and len(points := study.list_points(name)) == 1:
            entries[points[0].name] = Entry(name, study.settings(name), study.count_contenders(name), origin=name)
            continue
        curve = study.build_curve(name)
        if not (name or curve[1:]):  # it has the whole output folder
            curve = [curve[0]._replace(name="")]
        built |= {workload.name: workload for workload in curve}
        entries |= _enter_curve(name, curve)
    if len(built) > 1:
        formats.check_folder("study", study.output)
    chains = [*study.asked.transfer, *([name] for name in study.asked.workloads)]
    groups = [[name for name, entry in entries.items() if entry.origin in chain] for chain in chains]
    for group in groups:
        for earlier, name in pairwise(group):
            entries[name] = entries[name]._replace(neighbour=entries[name].neighbour or earlier)

    def build(name: str, goals: Mapping[str, Goal]) -> Workload:
        origin = entries[name].origin
        if name not in built:
            return study.workload(origin)
        first = next(other for other, entry in entries.items() if entry.origin == origin)
        return _adopt_target(built[name], built[first], goals.get(first))

    folder = built[""].folder if "" in built else study.output
    return Agenda(folder, entries, build, groups)


def _enter_curve(origin: str, curve: Sequence[Workload]) -> dict[str, Entry]:
    entries, neighbours = {}, find_neighbours(curve)
    earlier: set[tuple[str, Overrides]] = set()
    for workload in curve:
        searched = {(contender.label, contender.overrides) for contender in workload.contenders}
        title = " ".join(filter(None, [origin, str(Overrides(workload.listed))]))
        count = len(searched - earlier)
        entries[workload.name] = Entry(title, workload.settings, count, neighbours.get(workload.name), origin)
        earlier |= searched
    return entries


def _adopt_target(workload: Workload, first: Workload, derived: Goal | None) -> Workload:
    """Return a point with the target that the first one of its curve has derived."""
    if derived is None or not workload.settings.share:
        return workload
    if derived.target is None:
        point = Overrides(first.listed)
        raise ConfigError(f"target={first.settings.target}: no trial finished with {point}; give a value")
    goal = workload.goal._replace(target=derived.target)
    return workload._replace(settings=workload.settings._replace(target=derived.target), goal=goal)


def describe_cost(study: Study) -> str:
    """Return in words how many runs a study takes, how long they take if that is known, and how many are there.

    Those that are there tell the time; some may have other settings.
    """
    agenda = plan_agenda(study)
    history = History(agenda.folder / name for name in agenda.entries)
    count = len(study.asked.optimizers)
    words = agenda.describe_runs()
    if study.asked.is_file:
        words = f"{count} optimizer{'s' if count > 1 else ''} on {', '.join(study.asked.workloads)}: {words}"
    if history.mean is None:
        return f"{words}; the first ones will tell how long they take"
    first = next(iter(agenda.entries.values()))
    settings = first.settings
    is_unknown = settings.address is not None and settings.processes is None
    processes = count_processes(settings.processes, ())
    if not (settings.processes or gpus.list_visible()) and process.is_own():
        processes = min(cores(), first.contenders * settings.searches)
    needed = sum(entry.runs for entry in agenda.entries.values())
    whole = duration(history.mean * needed / (1 if is_unknown else processes))
    return f"{words}, about {whole} for all{', one at a time' if is_unknown else ''}; its folder has {history.made:,}"

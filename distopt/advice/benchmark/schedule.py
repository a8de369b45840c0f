"""Which searches a request needs, and the order in which they are made."""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from rich.console import Console

from distopt.advice.benchmark import cost, protocol
from distopt.advice.benchmark.definition import METHOD
from distopt.advice.benchmark.protocol import Entry
from distopt.advice.benchmark.request import Request
from distopt.advice.benchmark.stored import locate_search, read_search, write_search
from distopt.advice.benchmark_analysis.searches import ONE_WORKER, Searched
from distopt.errors import ConfigError, DataError, DistoptError, listed
from distopt.runner.executor.interface import Executor
from distopt.runner.progress import TRIALS_LOG, ProgressLine
from distopt.runner.resources import Resources
from distopt.runs.identity import find_changes, name_source
from distopt.runs.provenance import cores
from distopt.schema.overrides import Overrides
from distopt.schema.run import RELEASE
from distopt.search.tuning.special import simplifications
from distopt.system import gpus, process
from distopt.system.files.rescue import open_output, retry_write


class Job(NamedTuple):
    """A search to make."""

    entry: Entry
    search: int
    is_baseline: bool

    @property
    def stage(self) -> int:
        """Its place in the order: one worker gives the start of all searches, and baselines that of special cases."""
        if self.entry.method == ONE_WORKER:
            return 0
        return 1 + bool(simplifications(self.entry.contender)) if self.is_baseline else 3


def read_baselines(request: Request) -> list[Searched]:
    """Return the stored searches that a request is compared with; raises DistoptError."""
    methods: dict[Path, Overrides] = {}
    for method in request.benchmark.optimizers:
        if (other := methods.setdefault(locate_search(request.benchmark, "", method, 0), method)) != method:
            raise ConfigError(f"{other} and {method}: baselines are stored by their file's name; rename one of them")
    stored = [read_search(request.benchmark, *key) for key in _list_baselines(request)]
    return [searched for searched in stored if searched]


def _require_this_release(request: Request, baselines: Sequence[Searched]) -> None:
    """Raise ConfigError if own baselines are of another release. The packaged ones are tested with this one."""
    releases = dict.fromkeys(each.release for each in baselines if each.release != RELEASE)
    if releases and not request.is_packaged:
        raise ConfigError(
            f"{request.benchmark.path}: its baselines are of release {listed(releases)}, whose defaults new searches "
            "would not share; raise its version to search them again"
        )


def _list_baselines(request: Request) -> list[tuple[str, Overrides, int]]:
    methods = ONE_WORKER, *request.benchmark.optimizers
    searches = range(request.searches)
    return [(workload, method, search) for workload in request.workloads for search in searches for method in methods]


def list_missing(request: Request) -> list[tuple[str, Overrides, int]]:
    """Return workload, method and number of each baseline's search that is not stored."""
    return [key for key in _list_baselines(request) if read_search(request.benchmark, *key) is None]


def _list_due(request: Request) -> list[tuple[str, Overrides, int, bool]]:
    """Return workload, method and number of each search to make, and whether it is a baseline's."""
    due = [] if request.is_packaged else [(*key, True) for key in list_missing(request)]
    for workload in request.workloads:
        due += [(workload, method, search, False) for search in range(request.searches) for method in request.methods]
    return due


def plan_jobs(request: Request, baselines: Sequence[Searched]) -> list[Job]:
    """Return the searches of the user's methods, and of the baselines that the user's own benchmark lacks.

    Raises:
        DistoptError: a method cannot run, or the data are missing or are not those of the baselines.
    """
    due, entries = _list_due(request), dict[tuple[str, Overrides], Entry]()
    if due:
        _require_this_release(request, baselines)
    where = {key: value for key, value in choose_resources(request)._asdict().items() if value is not None}
    for workload, method, _, is_baseline in due:
        if (workload, method) not in entries:
            shared = request.data.merge(where, {"output": str(request.output / workload)})
            rivals = [] if is_baseline else [searched for searched in baselines if searched.workload == workload]
            challengers = [attempt for searched in rivals for attempt in searched.attempts if not attempt.trials]
            entries[workload, method] = protocol.enter_method(
                request.benchmark, workload, method, shared, request.folder, challengers
            )
            _require_same_problem(entries[workload, method], baselines, is_baseline=is_baseline)
    return [Job(entries[workload, method], search, is_baseline) for workload, method, search, is_baseline in due]


def require_current_baselines(request: Request, baselines: Sequence[Searched]) -> None:
    """Raise DistoptError if this release has stored an own benchmark's baselines, and their problem has changed."""
    current = [searched for searched in baselines if searched.release == RELEASE]
    if request.is_packaged or not current:
        return
    for workload in request.workloads:
        try:
            entry = protocol.enter_method(request.benchmark, workload, ONE_WORKER, request.data, request.folder)
        except DistoptError:  # its data or code are not here, and the stored results need neither
            continue
        _require_same_problem(entry, current)


def _require_same_problem(entry: Entry, baselines: Sequence[Searched], *, is_baseline: bool = False) -> None:
    """Raise DistoptError if baselines had another problem, or if a baseline's earlier searches had other code."""
    problem, inputs = entry.problem, entry.inputs
    for searched in (searched for searched in baselines if searched.workload == entry.workload):
        stored = searched.problem
        if stored.data != problem.data:
            name = entry.plan.experiment.config["dataset"]["name"]
            raise DataError(
                f"workload={entry.workload}: the samples of dataset={name} have the hash {str(problem.data)[:12]}, and "
                f"those of the baselines {str(stored.data)[:12]}; get the original files, or point dataset.root to them"
            )
        if stored != problem:
            raise ConfigError(
                f"workload={entry.workload}: the baselines were tuned for {stored}, and it now is {problem}; "
                f"restore the model, or raise the version in {entry.benchmark.path}"
            )
        is_same_method = searched.method == entry.method
        for key in find_changes(searched.inputs, inputs):
            if key.partition(".")[0] not in METHOD or (is_baseline and is_same_method):
                changed = key.partition(":")[2] or name_source(key, entry.plan.experiment.config)
                raise ConfigError(
                    f"workload={entry.workload}: {changed} has changed since the baselines were stored; restore it, "
                    f"or raise the version in {entry.benchmark.path} to search them again"
                )


def choose_resources(request: Request) -> Resources:
    """Return where runs are made. Without GPUs the default is a process per core, as far as searches can use them."""
    asked = request.resources
    if asked.processes or asked.address or gpus.list_visible() or not process.is_own():
        return asked
    searches = Counter(workload for workload, *_ in _list_due(request))
    return asked._replace(processes=min(cores(), max(searches.values(), default=1)))


def run_jobs(
    request: Request,
    jobs: Sequence[Job],
    baselines: Sequence[Searched],
    console: Console,
    on_workload: Callable[[list[Searched], list[Searched]], None] | None = None,
) -> tuple[list[Searched], list[Searched]]:
    """Return all baselines, of which new ones are stored as they finish, and the searches of the user's methods.

    The cheapest workload comes first. After each but the last, `on_workload` gets the same two lists so far.

    Raises:
        Interrupted: by a stop signal; calling this again resumes.
    """
    open_output(request.output)
    known, finished = [*baselines], dict[int, Searched]()
    trials = [len(job.entry.windows) * request.benchmark.trials for job in jobs]
    progress = ProgressLine(console, "trials", sum(trials), request.output / TRIALS_LOG)

    def run_job(index: int, starts: Sequence[Searched], console: Console) -> None:
        job = jobs[index]
        clusters = [*request.benchmark.clusters] if job.is_baseline else request.clusters
        starts = [start for start in starts if (start.workload, start.search) == (job.entry.workload, job.search)]
        with progress.part(job.entry.workload, trials[index]):
            finished[index] = searched = protocol.search_method(job.entry, job.search, starts, clusters, console)
        if job.is_baseline:
            retry_write(partial(write_search, request.benchmark, searched))
            known.append(searched)

    def list_yours() -> list[Searched]:
        return [finished[index] for index in sorted(finished) if not jobs[index].is_baseline]

    workloads = cost.order_workloads([job.entry for job in jobs], baselines)
    resources, configs = jobs[0].entry.plan.question.settings.resources, [job.entry.contender.config() for job in jobs]
    with Executor(resources, console, configs) as executor, progress:
        for workload in workloads:
            for indices in _group_by_stage(jobs, workload):
                executor.map(run_job, [(index, tuple(known)) for index in indices])
            if on_workload and workload != workloads[-1]:
                on_workload(known, list_yours())
    return known, list_yours()


def _group_by_stage(jobs: Sequence[Job], workload: str) -> list[list[int]]:
    """Return the indices of a workload's jobs, stage by stage."""
    stages: dict[int, list[int]] = {}
    for index, job in enumerate(jobs):
        if job.entry.workload == workload:
            stages.setdefault(job.stage, []).append(index)
    return [stages[stage] for stage in sorted(stages)]

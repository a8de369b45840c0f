"""Many runs: finished ones are not repeated, seeds are trained together, and one that fails does not end the rest."""

import time
from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import ExitStack, nullcontext
from functools import lru_cache, partial
from math import gcd
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from omegaconf import DictConfig
from rich.console import Console

from distopt import config as configuration
from distopt import plugins
from distopt.errors import DistoptError
from distopt.launchers import reuse
from distopt.launchers.inprocess.engine_plan import EnginePlan
from distopt.launchers.interface import is_virtual
from distopt.launchers.saved_state import EngineKind
from distopt.records import ANSWERED, FINISHED
from distopt.runner import placement
from distopt.runner.attempts import Job, Made, attempt, explain_failure
from distopt.runner.contents import find_difference
from distopt.runner.core_plan import CorePlan, SimilarRuns, plan_cores
from distopt.runner.engines import preview_engine
from distopt.runner.estimate import duration, plan
from distopt.runner.executor.interface import Executor
from distopt.runner.finished import History, Past, expect
from distopt.runner.grouping import MANY, alike, even, in_turn, together, twins_of
from distopt.runner.progress import ProgressLine
from distopt.runner.resources import Resources
from distopt.runner.resume import explain_new_run
from distopt.runs import commands
from distopt.runs.stops import Stop
from distopt.system.files.rescue import open_output
from distopt.training.plan.loading import reusing

if TYPE_CHECKING:
    from distopt.runs.results import Run

__all__ = ["FEW", "NOT_STARTED", "End", "Sweep", "duration", "sweep"]

NOT_STARTED = "not started"
POLL_S = 0.5
FEW = 12  # runs of a sweep up to which each gets its own figures

Group = list[int]  # runs that train together, by their indices in the sweep
Attempts = Iterator[tuple[Group, Made]]


class End(NamedTuple):
    """How one run of a sweep ended."""

    label: str
    status: str  # as in `run.json`, or `not started`
    reason: str | None = None
    folder: Path | None = None  # None: it has none
    before: bool = False  # finished by an earlier command
    is_by_machine: bool = False  # see `Stop.is_by_machine`

    @classmethod
    def of(cls, label: str, stop: Stop) -> "End":
        """Return the end of a run that has no folder."""
        return cls(label, stop.status, stop.reason, is_by_machine=stop.is_by_machine)


class Sweep:
    """Carries out a list of runs.

    In virtual time runs that differ only in seed and numbers train together, and several processes may make runs side
    by side. A run is not repeated if one of the same fingerprint, code and loaded inputs is below its `output` and
    ended by itself (`done`, `stopped`, `diverged`). What another process is making at the moment comes last, when that
    one has ended. Ctrl-C ends the sweep; runs that have not begun are `not started`. An output
    that stays unwritable ends it with UnwritableError.
    """

    def __init__(
        self,
        console: Console | None = None,
        ended: Callable[[End, "Run | None"], None] | None = None,
        *,
        processes: int | None = 1,
        together: int | None = None,
        plugin: Callable[[Sequence[Job]], list[Made]] | None = None,
        executor: Executor | None = None,
        compares: bool = False,
        plans_cores: bool = False,
    ) -> None:
        """Prepare a sweep.

        Args:
            console: where plan, progress and failures are printed; None: nowhere.
            ended: called with every end as soon as it is known, and with the results of a run that was just made.
            processes: number of processes that make runs in virtual time side by side; 1: this process makes all runs.
                It always makes those on the wall clock. None: one for each GPU, or else as `plan_cores` chooses.
            together: most runs that train together; None: as many as can.
            plugin: makes runs elsewhere, one job each, in place of this machine's processes.
            executor: makes the runs in virtual time; `processes` is then the number that it has.
            compares: the caller will report the health of the best settings, so no single run warns of its own.
            plans_cores: `plan_cores` chooses the threads, also of a given number of processes.
        """
        self._console = console or Console(quiet=True)
        self._on_end = ended
        self._plugin = plugin
        self._executor = executor
        self._compares = compares
        self._asked_processes = processes
        self._processes = processes or 1
        self._plans_cores = (plans_cores or processes is None) and not (executor or plugin)
        self._core_plan: CorePlan | None = None
        self._engine_plans: dict[Hashable, EnginePlan | None] = {}
        self._max_group_size = together
        self._seconds: list[float] = []  # wall seconds of the runs made so far
        self._interrupted = False
        self._history = executor.history if executor else lru_cache(1)(History)  # a search makes many small sweeps
        self._said: set[str] = set()  # what need not be said again
        self._progress = ProgressLine(self._console, "runs")

    @property
    def is_interrupted(self) -> bool:
        """Whether a stop signal has come, even if all runs have finished all the same."""
        return self._interrupted

    @plugins.frozen()
    def run(self, configs: Sequence[tuple[str, DictConfig]]) -> list[End]:
        """Carry out runs, each given by its label and its configuration; return their ends in the same order."""
        ends: dict[int, End] = {}
        jobs: dict[int, Job] = {}
        for i, (label, config) in enumerate(configs):
            try:
                jobs[i] = Job.of(label, config)
            except DistoptError as error:
                ends[i] = self._report_end(End.of(label, explain_failure(error)))
        self._progress.add_work(len(jobs))
        if not (self._executor or self._plugin):
            self._assign_gpus([job.plain for job in jobs.values() if is_virtual(job.plain)])
        with reuse.across_runs(), reusing(configuration.contents), self._progress:
            for stage in in_turn(jobs):
                if not self._interrupted:
                    ends |= self._run_stage({i: _refresh_fingerprint(jobs[i]) for i in stage})
        return [ends.get(i) or End(label, NOT_STARTED) for i, (label, _) in enumerate(configs)]

    def _assign_gpus(self, simulated: Sequence[Mapping[str, Any]]) -> None:
        """Choose a process for each GPU, or give the GPUs to this one, before anything is computed."""
        if self._asked_processes is None and placement.list_gpus(simulated)[1]:
            self._processes = min(placement.count_processes(None, simulated), len(simulated)) or 1
            self._asked_processes = self._processes
        placement.place_driver(Resources(self._asked_processes), simulated)
        if self._processes == 1 and len(simulated) > 1 and (use := placement.describe_use(1, simulated)):
            self._say(use)

    def _run_stage(self, jobs: Mapping[int, Job]) -> dict[int, End]:
        """Make runs that do not wait for each other, and return the ends of those that began."""
        history = self._history(frozenset(job.output for job in jobs.values()))
        for problem in history.problems:
            self._say(f"warning: {problem}", "yellow")
        ends = self._reuse_finished(jobs, history)
        unfinished = {i: job for i, job in jobs.items() if i not in ends}
        for job in unfinished.values():
            self._explain_repetition(job, history)
        duplicates = twins_of(unfinished)
        self._progress.advance(len(duplicates), reused=True)
        pending = {i: self._resume_job(job, history) for i, job in unfinished.items() if i not in duplicates}

        if self._plans_cores and pending:
            self._plan_cores(jobs)
        workloads = [job.workload for job in pending.values()]
        self._say(plan(len(jobs), workloads, history, self._count_parallel_runs(pending)))
        ends |= self._run_pending(pending, history)

        for i, original in duplicates.items():
            if original in ends:
                ends[i] = self._report_end(ends[original]._replace(label=jobs[i].label, before=True))
        return ends

    def _plan_cores(self, jobs: Mapping[int, Job]) -> None:
        """Choose processes and threads. Finished runs count too, so that a resumed sweep has the same threads."""
        simulated = {i: job for i, job in jobs.items() if is_virtual(job.plain)}
        counts = Counter(job.workload for job in simulated.values())
        configs = {job.workload: job.plain for job in simulated.values()}
        work = [SimilarRuns(configs[workload], count) for workload, count in counts.items()]
        tasks = self._list_groups(simulated, separates_chained=True)
        self._core_plan = plan_cores(Resources(self._asked_processes), work, len(tasks))
        self._processes = self._core_plan.processes if self._core_plan else self._asked_processes or 1
        if self._core_plan and self._core_plan.has_children:  # which print nothing
            for line in self._core_plan.inferences:
                self._say_once(line)

    def _reuse_finished(self, jobs: Mapping[int, Job], history: History) -> dict[int, End]:
        """Report and return the ends of the jobs that another command has finished."""
        ends = {}
        for i, job in jobs.items():
            if past := job.answer(history):
                ends[i] = self._report_end(End(job.label, past.status, None, past.folder, before=True))
        self._progress.advance(len(ends), reused=True)
        return ends

    def _explain_repetition(self, job: Job, history: History) -> None:
        """Say why a finished run with a job's settings is not reused, if there is one."""
        if outdated := history.list_finished(job.fingerprint, job.folder):
            past = max(reversed(outdated), key=lambda past: past.code == job.code)
            difference = find_difference(past, job.plain, job.code)
            self._say(f"{job.label}: {past.folder.name} was computed {difference}, and is repeated")

    def _run_pending(self, pending: Mapping[int, Job], history: History) -> dict[int, End]:
        """Make runs, waiting for those that another process has claimed; return their ends."""
        ends: dict[int, End] = {}
        try:
            while pending:
                claimed: list[int] = []
                for i, end in self._run_unclaimed(pending, history, claimed):
                    ends[i] = end
                if self._interrupted or not claimed:
                    break
                pending = {i: pending[i] for i in claimed}
                history = self._wait_for_claims(pending)
                ends |= self._reuse_finished(pending, history)
                pending = {i: job for i, job in pending.items() if i not in ends}
        except KeyboardInterrupt:  # pressed between two runs, or while figures are drawn
            self._interrupted = True
            history = History({job.output for job in pending.values()})
            for i, job in pending.items():
                if i not in ends and (past := job.answer(history)):
                    ends[i] = End(job.label, past.status, None, past.folder)
        return ends

    def _wait_for_claims(self, pending: Mapping[int, Job]) -> History:
        """Wait until some of the runs that other processes are making can be had; return what there is then."""
        labels = ", ".join(job.label for job in pending.values())
        self._say_once(f"waiting for runs of another process: {labels}")
        reuse.release()  # the other process may need the cluster's resources
        groups = together(pending)
        with self._executor.waiting() if self._executor else nullcontext():
            while not any(all(pending[i].free for i in group) for group in groups):
                if self._executor and self._executor.stopped:
                    raise KeyboardInterrupt
                time.sleep(POLL_S)
        return History({job.output for job in pending.values()})

    def _resume_job(self, job: Job, history: History) -> Job:
        """Return a job that resumes a run that was cut off, if there is one with a checkpoint, else the same job."""
        if (interrupted := job.find_resumable(history)) is None:
            stopped = history.list_resumable(job.fingerprint) or history.list_cut(job.plain["seed"])[-1:]
            if not job.folder and (told := explain_new_run([past.folder for past in stopped], job.plain, job.code)):
                self._say(f"{job.label}: {told}")
            return job
        self._say(f"{job.label}: resumes in {interrupted.folder.name}, where it was interrupted")
        return job.continuing(interrupted.folder)

    def _run_unclaimed(
        self, pending: Mapping[int, Job], history: History, claimed: list[int]
    ) -> Iterator[tuple[int, End]]:
        """Make runs and yield their ends; append to `claimed` those that another process is making."""
        remaining = dict(pending)
        self._progress.advance(0, left_s=self._estimate_time(remaining, history))
        announce = partial(self._announce_group, pending)
        attempts = self._launch_jobs(self._plugin, pending) if self._plugin else self._attempt_groups(pending, announce)
        for group, made in attempts:
            self._interrupted |= made.interrupted
            if made.elsewhere:
                claimed += group
                continue
            trained_runs = sum(not isinstance(run, Past | Stop | None) for run in made.runs)
            for i, run in zip(group, made.runs, strict=True):
                job = remaining.pop(i)
                if isinstance(run, Past):
                    yield i, self._report_end(End(job.label, run.status, None, run.folder, before=True))
                elif isinstance(run, Stop):
                    yield i, self._report_end(End.of(job.label, run))
                elif run:
                    history.add(run.folder, run.info)
                    self._seconds.append(made.seconds / trained_runs)
                    is_by_machine = run.stop is not None and run.stop.is_by_machine
                    end = End(job.label, run.status, run.info["reason"], run.folder, is_by_machine=is_by_machine)
                    yield i, self._report_end(end, run)
            self._progress.advance(len(group), left_s=self._estimate_time(remaining, history))

    def _launch_jobs(self, plugin: Callable[[Sequence[Job]], list[Made]], jobs: Mapping[int, Job]) -> Attempts:
        self._say(f"launching {len(jobs)} jobs")
        for i, made in zip(jobs, plugin(list(jobs.values())), strict=True):
            yield [i], made

    def _attempt_groups(self, jobs: Mapping[int, Job], announce: Callable[[Group], None]) -> Attempts:
        """Train group after group: first those that child processes make, then the rest in this process."""
        groups = self._list_groups(jobs, separates_chained=self._processes > 1)
        has_children = self._executor or self._processes > 1 or (self._core_plan and self._core_plan.has_children)
        delegated = [group for group in groups if has_children and is_virtual(jobs[group[0]].plain)]
        if delegated:
            yield from self._delegate_groups(delegated, jobs)
        for group in groups:
            if group not in delegated and not self._interrupted:
                yield group, attempt([jobs[i] for i in group], self._console, partial(announce, group), self._said)

    def _delegate_groups(self, groups: Sequence[Group], jobs: Mapping[int, Job]) -> Attempts:
        resources = Resources(min(self._processes, len(groups)))
        configs = [jobs[group[0]].plain for group in groups]
        with ExitStack() as stack:
            executor = self._executor or stack.enter_context(
                Executor(resources, self._console, configs, self._core_plan)
            )
            for index, made in executor.make([[jobs[i] for i in group] for group in groups]):
                yield groups[index], made

    def _announce_group(self, jobs: Mapping[int, Job], group: Group) -> None:
        self._progress.title = jobs[group[0]].label + (f" and {len(group) - 1} more" if group[1:] else "")

    def _estimate_time(self, remaining: Mapping[int, Job], history: History) -> float | None:
        """Return the seconds that some runs will take, judging each by earlier runs like it; None if there are none."""
        expected_s, _ = expect((job.workload for job in remaining.values()), history, self._seconds)
        return expected_s and expected_s / self._count_parallel_runs(remaining)

    def _count_parallel_runs(self, jobs: Mapping[int, Job]) -> int:
        if jobs and all(is_virtual(job.plain) for job in jobs.values()):
            return min(self._processes, len(jobs))
        return 1

    def _list_groups(self, jobs: Mapping[int, Job], *, separates_chained: bool) -> list[Group]:
        """Return the runs that train together. That changes their rounding, so it does not depend on the processes.

        Only runs of the chained engine may be separated, since it takes them one after the other anyway.
        """
        groups: list[Group] = []
        for similar_groups in alike(together(jobs), jobs):
            for group in self._split_groups(similar_groups, jobs):
                engine_plan = self._preview_engine(jobs[group[0]]) if separates_chained and len(group) > 1 else None
                if engine_plan and engine_plan.kind is EngineKind.CHAINED:
                    groups += [[i] for i in group]
                else:
                    groups.append(group)
        return groups

    def _preview_engine(self, job: Job) -> EnginePlan | None:
        """Return a job's plan, which is kept since making it may load the job's data."""
        key = job.fingerprint, job.sources, job.plain["resume"]
        if key not in self._engine_plans:
            self._engine_plans[key] = preview_engine(job.plain)
        return self._engine_plans[key]

    def _split_groups(self, groups: list[Group], jobs: Mapping[int, Job]) -> list[Group]:
        """Split groups that share programs into as many runs at a time as can train together.

        Every number of runs needs programs of its own, so small groups are split into equal portions.
        """
        max_size = self._max_group_size or len(jobs)
        if max(map(len, groups)) > 1:
            engine_plan = self._preview_engine(jobs[groups[0][0]])
            max_size = min(max_size, engine_plan.group_size if engine_plan else 1)
        common_size = gcd(*(len(group) for group in groups if len(group) < MANY))
        portions = []
        for group in groups:
            size = even(common_size if len(group) < MANY else len(group), max_size)
            portions += [group[first : first + size] for first in range(0, len(group), size)]
        return portions

    def _report_end(self, end: End, run: "Run | None" = None) -> End:
        if end.folder:
            commands.record(end.folder, reused=end.before)
        if run and not self._console.quiet:
            self._print_data(run)
            self._print_warnings(end.label, run)
        if end.status not in (ANSWERED if self._compares else FINISHED) and not end.before:
            if not (self._console.is_terminal and end.reason in self._said):
                self._say(f"{end.status}: {end.label}: {end.reason}", "red")
            self._said.add(str(end.reason))
        if self._on_end:
            self._on_end(end, run)
        return end

    def _print_data(self, run: "Run") -> None:
        """Print how a run in another process has read the user's data, and what it has left out."""
        for line in run.info.get("data", ()):
            self._say_once(line)

    def _print_warnings(self, label: str, run: "Run") -> None:
        """Print the new warnings of a run: those about its result, and all of a run in another process."""
        from distopt.runs.health import Health  # imports pandas
        from distopt.runs.unconverged import kind_of, list_result_warnings

        of_result = list_result_warnings(run)  # these have other numbers in every run
        for warning in run.info["warnings"]:
            if self._compares and warning.startswith(tuple(Health)):
                continue
            if (key := kind_of(warning) if warning in of_result else warning) not in self._said:
                self._said.add(key)
                self._say(f"warning: {f'{label}, and perhaps others: ' * (warning in of_result)}{warning}", "yellow")

    def _say_once(self, text: str) -> None:
        if text not in self._said:
            self._say(text)
            self._said.add(text)

    def _say(self, text: str, style: str | None = None) -> None:
        self._console.print(text, style=style, markup=False, soft_wrap=True, highlight=False)


def sweep(
    configs: Sequence[tuple[str, DictConfig]],
    resources: Resources,
    console: Console,
    ended: Callable[[End, "Run | None"], None] | None = None,
    *,
    compares: bool = False,
) -> list[End]:
    """Carry out a `Sweep` on this machine or on a cluster; raises DistoptError if that cannot make the runs."""
    with ExitStack() as stack:
        executor, processes = None, resources.processes
        if resources.address is not None:
            executor = stack.enter_context(Executor(resources, console, [config for _, config in configs]))
            processes = executor.slots
        for _, config in configs[:1]:
            open_output(config.output)
        planned = Sweep(console, ended, compares=compares, processes=processes, executor=executor, plans_cores=True)
        return planned.run(configs)


def _refresh_fingerprint(job: Job) -> Job:
    """Return a job whose fingerprint covers its teacher, which an earlier stage has trained."""
    return Job.of(job.label, job.config) if job.after else job

"""Many runs: finished ones are not repeated, seeds are trained together, and one that fails does not end the rest."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, nullcontext
from functools import lru_cache, partial
from typing import TYPE_CHECKING

from omegaconf import DictConfig
from rich.console import Console

from distopt import config as configuration
from distopt import plugins
from distopt.errors import DistoptError
from distopt.launchers import reuse
from distopt.launchers.interface import is_virtual
from distopt.runner.attempts import Job, explain_failure
from distopt.runner.dispatch import Dispatcher, Launch
from distopt.runner.estimate import duration, plan
from distopt.runner.executor.interface import Executor
from distopt.runner.finished import History, Past, expect
from distopt.runner.grouping import Group, Grouper, in_turn, together, twins_of
from distopt.runner.progress import ProgressLine
from distopt.runner.resources import Resources
from distopt.runner.sweep_log import End, SweepLog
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
        plugin: Launch | None = None,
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
        self._log = SweepLog(console or Console(quiet=True), compares=compares)
        self._dispatcher = Dispatcher(
            self._log, Grouper(together), processes, plugin, executor, plans_cores=plans_cores
        )
        self._on_end = ended
        self._executor = executor
        self._seconds: list[float] = []  # wall seconds of the runs made so far
        self._interrupted = False
        self._history = executor.history if executor else lru_cache(1)(History)  # a search makes many small sweeps
        self._progress = ProgressLine(self._log.console, "runs")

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
        self._dispatcher.assign_gpus([job.plain for job in jobs.values() if is_virtual(job.plain)])
        with reuse.across_runs(), reusing(configuration.contents), self._progress:
            for stage in in_turn(jobs):
                if not self._interrupted:
                    ends |= self._run_stage({i: _refresh_fingerprint(jobs[i]) for i in stage})
        return [ends.get(i) or End(label, NOT_STARTED) for i, (label, _) in enumerate(configs)]

    def _run_stage(self, jobs: Mapping[int, Job]) -> dict[int, End]:
        """Make runs that do not wait for each other, and return the ends of those that began."""
        history = self._history(frozenset(job.output for job in jobs.values()))
        for problem in history.problems:
            self._log.say(f"warning: {problem}", "yellow")
        ends = self._reuse_finished(jobs, history)
        unfinished = {i: job for i, job in jobs.items() if i not in ends}
        for job in unfinished.values():
            self._log.explain_repetition(job, history)
        duplicates = twins_of(unfinished)
        self._progress.advance(len(duplicates), reused=True)
        pending = {i: self._resume_job(job, history) for i, job in unfinished.items() if i not in duplicates}

        if pending:
            self._dispatcher.plan_cores(jobs)
        workloads = [job.workload for job in pending.values()]
        self._log.say(plan(len(jobs), workloads, history, self._dispatcher.count_parallel_runs(pending)))
        ends |= self._run_pending(pending, history)

        for i, original in duplicates.items():
            if original in ends:
                ends[i] = self._report_end(ends[original]._replace(label=jobs[i].label, before=True))
        return ends

    def _reuse_finished(self, jobs: Mapping[int, Job], history: History) -> dict[int, End]:
        """Report and return the ends of the jobs that another command has finished."""
        ends = {}
        for i, job in jobs.items():
            if past := job.answer(history):
                ends[i] = self._report_end(End(job.label, past.status, None, past.folder, before=True))
        self._progress.advance(len(ends), reused=True)
        return ends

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
        self._log.say_once(f"waiting for runs of another process: {labels}")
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
            self._log.explain_new_start(job, history)
            return job
        self._log.say(f"{job.label}: resumes in {interrupted.folder.name}, where it was interrupted")
        return job.continuing(interrupted.folder)

    def _run_unclaimed(
        self, pending: Mapping[int, Job], history: History, claimed: list[int]
    ) -> Iterator[tuple[int, End]]:
        """Make runs and yield their ends; append to `claimed` those that another process is making."""
        remaining = dict(pending)
        self._progress.advance(0, left_s=self._estimate_time(remaining, history))
        announce = partial(self._announce_group, pending)
        for group, made in self._dispatcher.attempt_jobs(pending, announce, lambda: self._interrupted):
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

    def _announce_group(self, jobs: Mapping[int, Job], group: Group) -> None:
        self._progress.title = jobs[group[0]].label + (f" and {len(group) - 1} more" if group[1:] else "")

    def _estimate_time(self, remaining: Mapping[int, Job], history: History) -> float | None:
        """Return the seconds that some runs will take, judging each by earlier runs like it; None if there are none."""
        expected_s, _ = expect((job.workload for job in remaining.values()), history, self._seconds)
        return expected_s and expected_s / self._dispatcher.count_parallel_runs(remaining)

    def _report_end(self, end: End, run: "Run | None" = None) -> End:
        if end.folder:
            commands.record(end.folder, reused=end.before)
        self._log.report_end(end, run)
        if self._on_end:
            self._on_end(end, run)
        return end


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

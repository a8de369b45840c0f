"""Many runs: finished ones are not repeated, seeds are trained together, and one that fails does not end the rest."""

import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from functools import lru_cache, partial
from math import gcd
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from omegaconf import DictConfig
from rich.console import Console
from rich.live import Live
from rich.text import Text

from distopt import config as configuration
from distopt import plugins
from distopt.errors import DistoptError
from distopt.launchers import reuse
from distopt.records import FINISHED
from distopt.runner import placement
from distopt.runner import run as runner
from distopt.runner.attempts import Job, Made, attempt
from distopt.runner.contents import describe_difference
from distopt.runner.estimate import duration, plan
from distopt.runner.executor.interface import Executor
from distopt.runner.finished import History, Past, expect
from distopt.runner.grouping import MANY, alike, even, in_turn, together, twins_of
from distopt.runner.resources import Resources
from distopt.runner.resume import explain_new_run
from distopt.runs import commands, provenance
from distopt.system.terminal import printable
from distopt.training.plan.loading import reusing

if TYPE_CHECKING:
    from distopt.runs.results import Run

__all__ = ["FEW", "NOT_STARTED", "End", "Sweep", "duration", "kind_of", "sweep"]

NOT_STARTED = "not started"
POLL_S = 0.5
FEW = 12  # runs; for more of them it pays to start processes


class End(NamedTuple):
    """How one run of a sweep ended."""

    label: str
    status: str  # as in `run.json`, or `not started`
    reason: str | None = None
    folder: Path | None = None  # None: it has none
    before: bool = False  # finished by an earlier command


class Sweep:
    """Carries out a list of runs.

    In virtual time runs that differ only in seed and numbers train together, and several processes may make runs side
    by side. A run is not repeated if one of the same fingerprint, code and loaded inputs is below its `output` and
    ended by itself (`done`, `stopped`, `diverged`). What another process is making at the moment comes last, when that
    one has ended. Ctrl-C ends the sweep; runs that have not begun are `not started`.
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
    ) -> None:
        """Prepare a sweep.

        Args:
            console: where plan, progress and failures are printed; None: nowhere.
            ended: called with every end as soon as it is known, and with the results of a run that was just made.
            processes: number of processes that make runs in virtual time side by side; 1: this process makes all runs.
                It always makes those on the wall clock. None: one for each GPU; without any, one for each core if
                there are more than `FEW` small runs to make, else 1; short runs get at most one for every `FEW`.
            together: most runs that train together; None: as many as can.
            plugin: makes runs elsewhere, one job each, in place of this machine's processes.
            executor: makes the runs in virtual time; `processes` is then the number among which they are divided.
        """
        self._console = console or Console(quiet=True)
        self._ended, self._plugin, self._executor = ended, plugin, executor
        self._wanted, self._processes, self._together = processes, processes or 1, together
        self._seconds: list[float] = []  # wall seconds of the runs made so far
        self._interrupted = False
        self._history = executor.history if executor else lru_cache(1)(History)  # a search makes many small sweeps
        self._said: set[str] = set()  # what need not be said again
        self._line = Live(console=self._console, transient=True, redirect_stdout=False)

    @plugins.frozen()
    def run(self, configs: Sequence[tuple[str, DictConfig]]) -> list[End]:
        """Carry out runs, each given by its label and its configuration; return their ends in the same order."""
        ends: list[End | None] = [None] * len(configs)
        jobs: dict[int, Job] = {}
        for i, (label, config) in enumerate(configs):
            try:
                jobs[i] = Job.of(label, config)
            except DistoptError as error:
                ends[i] = self._tell(End(label, "failed", str(error)))
        if not (self._executor or self._plugin):
            self._place([job.plain for job in jobs.values() if runner.is_virtual(job.plain)])
        with reuse.across_runs(), reusing(configuration.contents), self._line if self._redraws else nullcontext():
            for numbers in in_turn(jobs):
                if not self._interrupted:
                    # What a teacher says decides a run's numbers: its fingerprint is known once the teacher is there.
                    turn = {i: Job.of(jobs[i].label, jobs[i].config) if jobs[i].after else jobs[i] for i in numbers}
                    for i, end in self._carry_out(turn).items():
                        ends[i] = end
        return [end or End(label, NOT_STARTED) for end, (label, _) in zip(ends, configs, strict=True)]

    def _place(self, simulated: Sequence[Mapping[str, Any]]) -> None:
        """Choose a process for each GPU, or give the GPUs to this one, before anything is computed."""
        if self._wanted is None and placement.list_gpus(simulated)[1]:
            self._wanted = self._processes = min(placement.count_processes(None, simulated), len(simulated)) or 1
        placement.place_driver(Resources(self._wanted), simulated)
        if self._processes == 1 and len(simulated) > 1 and (use := placement.describe_use(1, simulated)):
            self._say(use)

    def _carry_out(self, jobs: Mapping[int, Job]) -> dict[int, End]:
        """Make runs that wait for no other of them, and return the ends of those that began."""
        ends: dict[int, End] = {}
        history = self._history(frozenset(job.output for job in jobs.values()))
        for problem in history.problems:
            self._say(f"warning: {problem}", "yellow")
        for i, job in jobs.items():
            if past := job.answer(history):
                ends[i] = self._tell(End(job.label, past.status, None, past.folder, before=True))
            elif outdated := history.list_finished(job.fingerprint, job.folder):
                past = max(reversed(outdated), key=lambda past: past.code == job.code)
                how = describe_difference(past, job.plain, job.code)
                self._say(f"{job.label}: {past.folder.name} was computed {how}, and is repeated")
        twins = twins_of({i: job for i, job in jobs.items() if i not in ends})
        pending = {i: self._resumed(jobs[i], history) for i in jobs if i not in ends and i not in twins}
        if self._wanted is None and not self._plugin:
            self._processes = _count_processes(list(pending.values()))
        self._say(plan(len(jobs), [job.workload for job in pending.values()], history, self._at_once(pending)))
        try:
            while pending:
                elsewhere: list[int] = []
                for i, end in self._make(pending, history, elsewhere):
                    ends[i] = end
                pending = {i: pending[i] for i in elsewhere if not self._interrupted}
                if pending:
                    history = self._wait(pending)
                for i, job in [*pending.items()]:
                    if past := job.answer(history):
                        ends[i] = self._tell(End(job.label, past.status, None, past.folder, before=True))
                        del pending[i]
        except KeyboardInterrupt:  # pressed between two runs, or while figures are drawn
            self._interrupted = True
            history = History({job.output for job in pending.values()})
            made = {i: past for i, job in pending.items() if i not in ends and (past := job.answer(history))}
            ends |= {i: End(jobs[i].label, past.status, None, past.folder) for i, past in made.items()}
        for i, first in twins.items():
            if first in ends:
                ends[i] = self._tell(ends[first]._replace(label=jobs[i].label, before=True))
        return ends

    def _wait(self, pending: Mapping[int, Job]) -> History:
        """Wait until some of the runs that other processes are making can be had; return what there is then."""
        labels = ", ".join(job.label for job in pending.values())
        if labels not in self._said:
            self._say(f"waiting for runs of another process: {labels}")
            self._said.add(labels)
        reuse.release()  # the other process may need the cluster's resources
        groups = together(pending)
        with self._executor.waiting() if self._executor else nullcontext():
            while not any(all(pending[i].free for i in group) for group in groups):
                if self._executor and self._executor.stopped:
                    raise KeyboardInterrupt
                time.sleep(POLL_S)
        return History({job.output for job in pending.values()})

    def _resumed(self, job: Job, history: History) -> Job:
        """Return a job that resumes a run that was cut off, if there is one with a checkpoint, else the same job."""
        if (cut := job.find_resumable(history)) is None:
            if not job.folder and (outdated := history.list_resumable(job.fingerprint)):
                self._say(f"{job.label}: {explain_new_run(outdated[0], job.plain, job.code)}")
            return job
        self._say(f"{job.label}: resumes in {cut.folder.name}, where it was interrupted")
        return job.continuing(cut.folder)

    def _make(self, pending: Mapping[int, Job], history: History, elsewhere: list[int]) -> Iterator[tuple[int, End]]:
        """Make the pending runs and yield their ends; stop when one is interrupted.

        Those that another process is making are added to `elsewhere`.
        """
        left = dict(pending)
        for numbers, made in self._attempts(pending, left, history):
            if made.elsewhere:
                elsewhere += numbers
                continue
            fresh = sum(not isinstance(run, Past | str | None) for run in made.runs)
            for i, run in zip(numbers, made.runs, strict=True):
                job = left.pop(i)
                if isinstance(run, Past):
                    yield i, self._tell(End(job.label, run.status, None, run.folder, before=True))
                elif isinstance(run, str):
                    yield i, self._tell(End(job.label, "failed", run))
                elif run:
                    history.add(run.folder, run.info)
                    self._seconds.append(made.seconds / fresh)
                    yield i, self._tell(End(job.label, run.status, run.info["reason"], run.folder), run)

    def _attempts(
        self, pending: Mapping[int, Job], left: Mapping[int, Job], history: History
    ) -> Iterator[tuple[list[int], Made]]:
        """Yield the results of runs that are made together; those that other processes make come first."""
        if self._plugin:
            self._say(f"launching {len(pending)} jobs")
            for i, made in zip(pending, self._plugin([*pending.values()]), strict=True):
                self._interrupted |= made.interrupted
                yield [i], made
            return
        groups = [
            portion for groups in alike(together(pending), pending) for portion in self._portions(groups, pending)
        ]

        def announce(numbers: Sequence[int]) -> None:
            expected, _ = expect((job.workload for job in left.values()), history, self._seconds)
            begun = len(left) < len(pending)
            about = f" (about {duration(expected / self._at_once(left))} left)" if expected and begun else ""
            first = len(pending) - len(left) + 1
            which = f"run {first}" if len(numbers) == 1 else f"runs {first} to {first + len(numbers) - 1}"
            self._progress(f"{which} of {len(pending)}{about}: {', '.join(pending[i].label for i in numbers)}")

        parallel = self._executor or self._processes > 1
        beside = [group for group in groups if parallel and runner.is_virtual(pending[group[0]].plain)]
        for numbers, made in self._in_parallel(beside, pending) if beside else ():
            if not made.elsewhere:
                announce(numbers)
            self._interrupted |= made.interrupted
            yield numbers, made
        for numbers in (group for group in groups if group not in beside):
            if self._interrupted:
                return
            begin = partial(announce, numbers)
            made = attempt([pending[i] for i in numbers], self._console, begin, self._said)
            self._interrupted |= made.interrupted
            yield numbers, made

    def _in_parallel(self, groups: Sequence[list[int]], jobs: Mapping[int, Job]) -> Iterator[tuple[list[int], Made]]:
        own, configs = Resources(min(self._processes, len(groups))), [jobs[group[0]].plain for group in groups]
        with nullcontext(self._executor) if self._executor else Executor(own, self._console, configs) as executor:
            for index, made in executor.make([[jobs[i] for i in group] for group in groups]):
                yield groups[index], made

    def _at_once(self, jobs: Mapping[int, Job]) -> int:
        """Return how many of some runs are made side by side."""
        virtual = sum(runner.is_virtual(job.plain) for job in jobs.values())
        return min(self._processes, virtual) if virtual and virtual == len(jobs) else 1

    def _portions(self, groups: list[list[int]], jobs: Mapping[int, Job]) -> list[list[int]]:
        """Split groups that share programs into as many runs at a time as can train together, and keep processes busy.

        Every number of runs needs programs of its own, so small groups are split into equal portions.
        """
        small = gcd(*(len(group) for group in groups if len(group) < MANY))
        most = -(-len(jobs) // self._processes)
        if self._together:
            most = min(most, self._together)
        if max(map(len, groups)) > 1:
            most = min(most, runner.room(jobs[groups[0][0]].plain))
        sizes = [even(small if len(group) < MANY else len(group), most) for group in groups]
        return [
            group[first : first + size]
            for group, size in zip(groups, sizes, strict=True)
            for first in range(0, len(group), size)
        ]

    def _tell(self, end: End, run: "Run | None" = None) -> End:
        if end.folder:
            commands.record(end.folder, reused=end.before)
        if run and not self._console.quiet:
            self._warn(end.label, run)
        if end.status not in FINISHED and not end.before:
            self._say(f"{end.status}: {end.label}: {end.reason}", "red")
        if self._ended:
            self._ended(end, run)
        return end

    def _warn(self, label: str, run: "Run") -> None:
        """Print the new warnings of a run: those about its result, and all of a run in another process."""
        from distopt.runs.unconverged import list_result_warnings  # imports pandas

        of_result = list_result_warnings(run)  # these have other numbers in every run
        for warning in run.info["warnings"]:
            if (key := kind_of(warning) if warning in of_result else warning) not in self._said:
                self._said.add(key)
                self._say(f"warning: {f'{label}, and perhaps others: ' * (warning in of_result)}{warning}", "yellow")

    @property
    def _redraws(self) -> bool:
        return self._console.is_terminal and not self._console.quiet

    def _progress(self, words: str) -> None:
        """Show which runs are being made: in a terminal in one line that changes, elsewhere in a new line."""
        if self._redraws:
            self._line.update(Text(printable(words), no_wrap=True, overflow="ellipsis"), refresh=True)
        else:
            self._say(words)

    def _say(self, words: str, style: str | None = None) -> None:
        self._console.print(words, style=style, markup=False, soft_wrap=True, highlight=False)


def sweep(
    configs: Sequence[tuple[str, DictConfig]],
    resources: Resources,
    console: Console,
    ended: Callable[[End, "Run | None"], None] | None = None,
) -> list[End]:
    """Carry out a `Sweep` on this machine or on a cluster; raises DistoptError if that cannot make the runs."""
    if resources.address is None:
        return Sweep(console, ended, processes=resources.processes).run(configs)
    with Executor(resources, console, [config for _, config in configs]) as executor:
        return Sweep(console, ended, processes=executor.slots, executor=executor).run(configs)


def _count_processes(pending: Sequence[Job]) -> int:
    """Return how many processes repay their start, in which each imports JAX and compiles the model for itself."""
    if len(pending) <= FEW or not runner.is_small(pending[0].plain):
        return 1
    if all(runner.is_small(job.plain) and runner.is_short(job.plain) for job in (pending[0], pending[-1])):
        return min(provenance.cores(), len(pending) // FEW)
    return provenance.cores()


def kind_of(warning: str) -> str:
    """Return what warnings have in common that differ only in numbers and remedy."""
    return re.sub(r"\S*\d\S*", "", warning.partition(": ")[0])

"""A queue of tasks and the processes that take them. A thread of the driver starts, feeds and ends each process."""

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import closing
from dataclasses import dataclass, field
from itertools import count
from typing import Protocol

from rich.console import Console

from distopt.runner.attempts import Job, Made
from distopt.runs.stops import Cause, Stop

PROGRAMS = 16  # different sets of them that a process compiles before it is replaced, as they stay in memory
KILLED = Stop(
    Cause.FAILURE, "the process that made it was killed, also when it ran alone; it may need more memory than there is"
)


class Lost(Exception):
    """A process has died, alone or with its node; the message says which."""


class Process(Protocol):
    """Makes one task after the other."""

    def make(self, jobs: Sequence[Job]) -> Made:
        """Make runs together, and leave their folders in the driver's `output`; raises Lost."""

    def stop(self) -> None:
        """Ask the runs under way to save what there is and end; another thread calls this."""

    def close(self) -> None:
        """End the process."""


class Backend(Protocol):
    """Where processes run."""

    retries: int  # of a lost task beside others, before it runs alone

    def slots(self) -> int:
        """Return how many processes there is room for, at least one."""

    def start(self, index: int, wanted: Callable[[], bool]) -> Process | None:
        """Return the process of a slot once it can take tasks; None if it is no longer wanted."""


@dataclass(eq=False)
class _Task:
    jobs: Sequence[Job]
    result: Future[Made] = field(default_factory=Future)
    losses: int = 0

    @property
    def programs(self) -> str:
        return self.jobs[0].programs


@dataclass(eq=False)
class _Slot:
    index: int
    process: Process | None = None  # None while it starts
    task: _Task | None = None
    programs: set[str] = field(default_factory=set)


class Scheduler:
    """Gives a task to a process that has its compiled programs, unless another one would be idle.

    A task whose process is lost is repeated, at last with no other process alive: memory may have been short.
    """

    def __init__(self, backend: Backend, console: Console) -> None:
        self._backend, self._console = backend, console
        self._changed = threading.Condition()
        self._queue: list[_Task] = []
        self._slots: list[_Slot] = []
        self._error: Exception | None = None
        self.stopped = False

    def submit(self, groups: Sequence[Sequence[Job]]) -> list[Future[Made]]:
        """Queue groups of runs; return their future results."""
        tasks = [*map(_Task, groups)]
        with self._changed:
            self._queue += tasks
            self._adjust()
        return [task.result for task in tasks]

    def grow(self) -> None:
        """Start more processes if tasks wait and the backend has got more room."""
        with self._changed:
            self._adjust()

    def stop(self, error: Exception | None = None) -> None:
        """Stop the tasks under way. All others end as not started, or with an error."""
        with self._changed:
            if not self.stopped:
                self.stopped, self._error = True, error
                for slot in self._slots:
                    if slot.task and slot.process:
                        slot.process.stop()
            self._adjust()

    def close(self) -> None:
        """Stop, and wait until all processes have ended."""
        self.stop()
        with self._changed:
            self._changed.wait_for(lambda: not self._slots)

    def _adjust(self) -> None:
        """After any change, start processes for the tasks that have none, and wake those that wait."""
        while self.stopped and self._queue:
            task = self._queue.pop()
            self._end(task, Made([None] * len(task.jobs), signalled=True))
        busy = sum(slot.task is not None for slot in self._slots)
        while self._queue and len(self._slots) < min(busy + len(self._queue), self._room()):
            taken = {slot.index for slot in self._slots}
            self._slots.append(slot := _Slot(next(i for i in count() if i not in taken)))
            threading.Thread(target=self._serve, args=(slot,), daemon=True).start()
        self._changed.notify_all()

    def _room(self) -> int:
        first = [*self._queue[:1], *(slot.task for slot in self._slots if slot.task)]
        return 1 if any(map(self._alone, first)) else self._backend.slots()

    def _alone(self, task: _Task) -> bool:
        return task.losses > self._backend.retries

    def _wanted(self, slot: _Slot) -> bool:
        """Return whether a process that has no task is to stay."""
        with self._changed:
            in_the_way = any(map(self._alone, self._queue[:1])) and len(self._slots) > 1
            return not (self.stopped or in_the_way) and len(slot.programs) <= PROGRAMS

    def _serve(self, slot: _Slot) -> None:
        try:
            if process := self._backend.start(slot.index, lambda: self._wanted(slot)):
                with closing(process):
                    slot.process = process
                    while task := self._take(slot):
                        self._finish(slot, task, process.make(task.jobs))
        except Lost as loss:
            self._lose(slot, str(loss))
        except Exception as error:  # it is raised where the results are awaited
            slot.process = None
            self.stop(error)
        finally:
            with self._changed:
                self._slots.remove(slot)
                self._queue += [slot.task] if slot.task else []
                self._queue.sort(key=lambda task: -task.losses)
                self._adjust()

    def _take(self, slot: _Slot) -> _Task | None:
        """Wait for a process's next task; None: it is to end."""
        with self._changed:
            while self._wanted(slot):
                if task := self._choose(slot):
                    self._queue.remove(task)
                    slot.task = task
                    slot.programs.add(task.programs)
                    self._changed.notify_all()
                    return task
                self._changed.wait()
            return None

    def _choose(self, slot: _Slot) -> _Task | None:
        """Return a lost task, else one whose programs this process has, else no process, else only busy ones."""
        if own := next((task for task in self._queue if task.losses or task.programs in slot.programs), None):
            return own
        known = {each for other in self._slots for each in other.programs}
        idle = {each for other in self._slots if not other.task for each in other.programs}
        return next((task for left in (known, idle) for task in self._queue if task.programs not in left), None)

    def _finish(self, slot: _Slot, task: _Task, made: Made) -> None:
        with self._changed:
            slot.task = None
            self._end(task, made)
            if made.interrupted:
                self.stop()
            self._adjust()

    def _end(self, task: _Task, made: Made) -> None:
        if self._error:
            task.result.set_exception(self._error)
        else:
            task.result.set_result(made)

    def _lose(self, slot: _Slot, what: str) -> None:
        """End the task of a lost process if its runs are there or it cannot be repeated; else it is queued again."""
        slot.process = None
        if (task := slot.task) is None:
            return
        found = [job.answer(job.history()) for job in task.jobs]
        if all(found) or self.stopped:
            self._finish(slot, task, Made(found, signalled=self.stopped))
        elif self._alone(task):
            self._finish(slot, task, Made([past or KILLED for past in found]))
        else:
            task.losses += 1
            runs = "run is" if len(found) == 1 else f"{len(found)} runs are"
            told = f"warning: {what}; its {runs} repeated{' with no other process running' * self._alone(task)}"
            self._console.print(told, style="yellow", markup=False, soft_wrap=True, highlight=False)

"""Searches in parallel: each process makes whole searches, and so compiles a contender's programs once."""

from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import ExitStack
from typing import Any, TypeVar

from rich.console import Console

from distopt.config.identity import contents
from distopt.errors import DistoptError
from distopt.runner import attempts
from distopt.runner.display import Terminal
from distopt.runs.provenance import cores
from distopt.training.plan.loading import reusing
from distopt.tuning.search import Interrupted

T = TypeVar("T")
TASKS = 20  # for each process before new ones take their place, as compiled programs stay in memory


class Pool(ExitStack):
    """Calls functions of a task's arguments and a console, here or in several processes; a context manager."""

    def __init__(self, processes: int, console: Console) -> None:
        super().__init__()
        self._processes, self._console = processes, console
        self._pool: ProcessPoolExecutor | None = None
        self._left = 0  # tasks that its processes still take
        self.push(self._stop)

    def map(self, function: Callable[..., T], tasks: Sequence[tuple[Any, ...]]) -> list[T]:
        """Return the results in order.

        Raises:
            Interrupted: by a stop signal.
            DistoptError: a process was killed.
        """
        try:
            if self._processes == 1 or len(tasks) == 1:
                with reusing(contents):
                    return [function(*each, self._console) for each in tasks]
            found: list[T] = []
            while len(found) < len(tasks):
                pool = self._started()
                some = tasks[len(found) :][: self._left]
                self._left -= len(some)
                futures = [pool.submit(_call, function, each, self._console.quiet) for each in some]
                found += [future.result() for future in futures]
            return found
        except KeyboardInterrupt:
            raise Interrupted from None
        except BrokenProcessPool:
            remedy = "it may need more memory; repeat the command to resume, with fewer processes"
            raise DistoptError(f"processes={self._processes}: one was killed; {remedy}") from None

    def _started(self) -> ProcessPoolExecutor:
        """Return processes that take more tasks. `max_tasks_per_child` is no way: it hangs (CPython issue 115634)."""
        if self._pool is None or not self._left:
            self._stop(None)
            self._pool = attempts.pool(self._processes, max(1, cores() // self._processes))
            self._left = TASKS * self._processes
        return self._pool

    def _stop(self, error: Any, *_: Any) -> None:
        """End the processes; after an error they are told to stop, since a signal may have reached only this one."""
        if self._pool is None:
            return
        for process in [*self._pool._processes.values()] if error else ():
            process.terminate()
        self._pool.shutdown(cancel_futures=True)


def _call(function: Callable[..., T], arguments: tuple[Any, ...], quiet: bool) -> T:
    global _stopped
    if _stopped:  # the task was handed over before the signal came
        raise Interrupted
    try:
        with attempts.at_work(), reusing(contents):
            return function(*arguments, Console(quiet=True) if quiet else Terminal())
    except (KeyboardInterrupt, Interrupted):
        _stopped = True
        raise Interrupted from None


_stopped = False

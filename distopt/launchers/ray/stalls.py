"""Stalls: a worker still answers pings, but its window or its collective takes far longer than any before."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

FACTOR = 10  # by which a task may exceed its usual time; `launcher.timeout` stands in for that of the first one


class Stall(NamedTuple):
    """A task that has exceeded its limit."""

    worker: int
    limit_s: float
    usual_s: float | None  # None: it is the worker's first, which may merely be long
    is_collective: bool  # then the worker may only wait for another one

    def describe(self) -> str:
        """Return what has happened, in words that stay the same while it lasts."""
        task = "collective, which all workers have entered," if self.is_collective else "window"
        if self.usual_s is None:
            return f"its first {task} takes over {self.limit_s:,.0f} s"
        return f"its {task} takes over {self.limit_s:,.0f} s, and usually at most {self.usual_s:.3g} s"


class StallTimer:
    """Times a worker's windows or its collectives. Another thread may ask it for a stall.

    Args:
        worker: whose tasks it times.
        timeout_s: `launcher.timeout`, below which nothing is a stall.
        compile_s: that compiling has taken, and may take again for a task with new shapes.
        is_collective: whether the tasks are collectives.
    """

    def __init__(self, worker: int, timeout_s: float, compile_s: float = 0.0, *, is_collective: bool = False) -> None:
        self._worker = worker
        self._timeout_s = timeout_s
        self._compile_s = compile_s
        self._is_collective = is_collective
        self._usual_s: float | None = None  # of the longest task so far
        self._began: float | None = None  # of the task under way

    @contextmanager
    def timing(self, find_share: Callable[[], float] = lambda: 1.0) -> Iterator[None]:
        """Time a block, of which `find_share` then says what part of a full task it was."""
        self._began = time.monotonic()
        try:
            yield
            seconds = time.monotonic() - self._began
            self._usual_s = max(self._usual_s or 0.0, seconds / find_share())
        finally:
            self._began = None

    def wait_untimed[Result](self, wait: Callable[[], Result]) -> Result:
        """Wait for other processes within a task, which does not count as its time."""
        assert self._began is not None, "a task is under way"
        spent_s = time.monotonic() - self._began
        self._began = None
        result = wait()
        self._began = time.monotonic() - spent_s
        return result

    def find_stall(self) -> Stall | None:
        """Return the stall of the task under way, if it has one."""
        began = self._began
        usual_s = self._timeout_s if self._usual_s is None else self._usual_s
        limit_s = max(self._timeout_s, FACTOR * usual_s + self._compile_s)
        if began is None or time.monotonic() - began <= limit_s:
            return None
        return Stall(self._worker, limit_s, self._usual_s, self._is_collective)

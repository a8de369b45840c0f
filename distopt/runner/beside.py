"""Runs side by side: some processes, each of which makes one group of runs after the other."""

from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from concurrent.futures.process import BrokenProcessPool

from distopt.runner.attempts import KILLED, Job, Made, attempt_elsewhere, pool, result_of
from distopt.runner.grouping import tasks_of
from distopt.runs import provenance

TASKS = 12  # that one process takes; then another one has its place, as compiled programs stay in memory


class Lane:
    """A process, started when it is needed, and what is left of its task: groups of runs that share programs."""

    def __init__(self, threads: int) -> None:
        """Prepare a process that computes with so many threads."""
        self._threads = threads
        self._pool: ProcessPoolExecutor | None = None
        self._tasks = 0
        self.left: list[list[int]] = []

    def take(self, task: Sequence[list[int]]) -> None:
        """Take a task."""
        if self._tasks == TASKS:
            self.end()
        self._tasks += 1
        self.left = [*task]

    def begin(self, jobs: Sequence[Job]) -> Future[Made]:
        """Let the process make runs together."""
        if self._pool is None:
            self._pool = pool(1, self._threads)
        try:
            return self._pool.submit(attempt_elsewhere, jobs)
        except BrokenProcessPool:  # it was killed while it had nothing to do
            self.end()
            return self.begin(jobs)

    def stop(self) -> None:
        """Ask the process to save its run and stop; a signal may have reached the parent alone."""
        for process in self._pool._processes.values() if self._pool else ():
            process.terminate()

    def end(self) -> None:
        """End the process; a new one will take its place if there is more to make."""
        if self._pool:
            self._pool.shutdown(cancel_futures=True)
        self._pool, self._tasks = None, 0


def side_by_side(
    groups: Sequence[list[int]], jobs: Mapping[int, Job], processes: int
) -> Iterator[tuple[list[int], Made]]:
    """Make groups of runs in so many processes, and yield each group as soon as it is made.

    What a process was making when it was killed is made at last, one group after the other: it may have needed too much
    memory, or have been beside something that did.

    Raises:
        KeyboardInterrupt: on Ctrl-C, which reaches those processes as well, once they have kept what there is.
    """
    cut: list[list[int]] = []
    yield from _spread(tasks_of(groups, jobs, processes), jobs, processes, cut)
    for numbers in cut:
        again: list[list[int]] = []
        yield from _spread([[numbers]], jobs, 1, again)
        if again:
            yield numbers, Made([jobs[i].answer(jobs[i].history()) or KILLED for i in numbers])


def _spread(
    tasks: list[list[list[int]]], jobs: Mapping[int, Job], processes: int, cut: list[list[int]]
) -> Iterator[tuple[list[int], Made]]:
    """Divide tasks among processes until none is left; what they were making when they were killed goes to `cut`."""
    most = min(processes, len(tasks))
    lanes = [Lane(max(1, provenance.cores() // most)) for _ in range(most)]  # more threads would only compete
    under_way: dict[Future[Made], tuple[Lane, list[int]]] = {}
    pressed = stopped = False

    def go_on(lane: Lane) -> None:
        if not lane.left and tasks:
            lane.take(tasks.pop(0))
        if lane.left and not stopped:
            numbers = lane.left.pop(0)
            under_way[lane.begin([jobs[i] for i in numbers])] = lane, numbers

    try:
        for lane in lanes:
            go_on(lane)
        while under_way:
            try:
                done, _ = wait(under_way, return_when=FIRST_COMPLETED)
            except KeyboardInterrupt:
                pressed = stopped = True
                for lane, _ in under_way.values():
                    lane.stop()
                continue
            for future in done:
                lane, numbers = under_way.pop(future)
                made = result_of(future, [jobs[i] for i in numbers])
                stopped |= made is not None and made.interrupted
                if made is None:
                    lane.end()
                    cut.append(numbers)
                go_on(lane)
                if made:
                    yield numbers, made
    finally:
        for lane, _ in under_way.values():
            lane.stop()
        for lane in lanes:
            lane.end()
    if pressed:
        raise KeyboardInterrupt

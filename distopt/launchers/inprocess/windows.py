"""The windows of workers, each computed when its commit is due, or before on another core."""

from collections import deque
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future
from itertools import islice
from typing import Any

import jax

from distopt.cluster import Commit
from distopt.launchers.inprocess.cores import get_thread_pool, make_finished_future
from distopt.rules import Reply
from distopt.rules.windows import Judged
from distopt.training.plan.experiment import Experiment
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.state import FinishedWindow, WorkerState
from distopt.training.worker.worker_programs import Replica

AT_ONCE = 8  # windows at most, as each takes memory for its gradients
WORTHWHILE = 10**7  # parameters times samples of a window that other threads compute; it takes about a millisecond


class Windows:
    """Computes the windows of a run's workers.

    Args:
        experiment: the run.
        replica: the compiled functions of its workers.
        find_state: returns the state with which a worker opens its next window.
        foreseen: whether that is known before the window's commit is due.
    """

    def __init__(
        self, experiment: Experiment, replica: Replica, find_state: Callable[[int], WorkerState], *, foreseen: bool
    ) -> None:
        self.itineraries = [Itinerary(experiment, worker) for worker in range(experiment.workers)]
        self.late: dict[int, Reply] = {}  # that workers adopt in their next windows
        self._replica = replica
        self._find_state = find_state
        self._ahead: dict[int, Future[FinishedWindow]] = {}  # windows computed before their commit is due
        self._threads = deque(
            get_thread_pool()[:AT_ONCE] if foreseen and _gains_from_threads(replica) else []
        )  # the next one first
        self._lengths: list[int] = []  # steps of windows that end early, in the order asked for
        self._known: deque[int] = deque()  # lengths from before the checkpoint, which the order asks for again

    def save(self) -> tuple[dict[int, FinishedWindow], dict[str, Any]]:
        """Return the windows ahead, and numbers for JSON."""
        ahead = {worker: each.result() for worker, each in self._ahead.items()}
        return ahead, {"lengths": self._lengths, "itineraries": [itinerary.save() for itinerary in self.itineraries]}

    def load(self, ahead: Mapping[int, FinishedWindow], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        self._ahead = {worker: make_finished_future(finished) for worker, finished in ahead.items()}
        self._lengths = list(numbers["lengths"])
        self._known = deque(numbers["lengths"])
        for itinerary, saved in zip(self.itineraries, numbers["itineraries"], strict=True):
            itinerary.load(saved)

    def take(self, worker: int, itinerary: Itinerary, steps: int) -> FinishedWindow:
        """Return a worker's next window; it is computed now if it was not before."""
        ahead = self._ahead.pop(worker, None)
        return ahead.result() if ahead else self._compute_next(worker, itinerary, steps)

    def steps_of(self, worker: int) -> int:
        """Return the steps of a window that begins now and may end early; only computing the window shows them."""
        if self._known:
            return self._known.popleft()
        finished = self._compute_next(worker, self.itineraries[worker])
        self._ahead[worker] = make_finished_future(finished)
        self._lengths.append(int(finished.window.steps))
        return self._lengths[-1]

    def foresee(self, commits: Iterable[Commit], waiting: Mapping[int, Any]) -> None:
        """Let every core compute a window behind one of the next commits.

        Args:
            commits: in order, as far as it is known where their windows open.
            waiting: workers that wait for a reply.
        """
        for commit in islice(commits, len(self._threads)):
            worker = commit.worker
            if commit.share is not None:  # it changes where the worker's own next window opens
                return
            if worker not in self._ahead and worker not in waiting:
                window = self._find_state(worker), self.itineraries[worker].next(commit.steps)
                self._ahead[worker] = self._threads[0].submit(self._replica.compute_window, *window)
                self._threads.rotate(-1)

    def lose(self, worker: int) -> None:
        """Let a worker take its window again, which is lost."""
        self.late.pop(worker, None)
        if self._ahead.pop(worker, None):
            self.itineraries[worker].back()

    def settle(self) -> None:
        """Wait for the windows ahead."""
        jax.block_until_ready([each.result() for each in self._ahead.values()])

    def _compute_next(self, worker: int, itinerary: Itinerary, steps: int = 0) -> FinishedWindow:
        """Compute a worker's next window, of at most `steps` steps if that is not 0."""
        state = self._find_state(worker)
        batches = itinerary.next(steps)
        late = self.late.pop(worker, None)
        if late is not None:
            return self._replica.compute_overlapped_window(state, batches, lambda: late)
        finished = self._replica.compute_window(state, batches)
        if finished.ended is not None:
            itinerary.stop(int(finished.window.steps))
        return finished


def _gains_from_threads(replica: Replica) -> bool:
    """Return whether several threads compute windows ahead, side by side.

    Not if only the computation shows how long they are, if they adopt a reply on the way, if a replica is spread over
    several devices, which would wait for each other, or if a window takes less than handing it over.
    """
    run = replica.experiment
    rules = replica.experiment.method.optimizer
    work = run.budget.window * run.budget.batch_size * run.problem.parameters
    able = not (isinstance(rules.worker.steps.until, Judged) or rules.synchrony.overlap or run.sizes.devices > 1)
    return able and work >= WORTHWHILE and len(get_thread_pool()) > 1

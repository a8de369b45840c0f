"""Which workers may commit, which of them wait, and what each trains on next."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.launchers.ray.control.ending import Ending
from distopt.launchers.ray.control.journal import Journal
from distopt.launchers.ray.control.local_state import LocalStates
from distopt.launchers.ray.protocol import NO_COMMIT, Assignment, SenderId, StepRange
from distopt.records import Event
from distopt.training.server.messages import Applied
from distopt.training.server.server import Server


class AssignmentRequest(NamedTuple):
    """Identifies a worker's request for an assignment. Later requests compare as greater."""

    incarnation: int
    sequence: int


class Members:
    """The workers of a run as their server knows them. What happens to them becomes rows of the table `events`.

    Args:
        server: counts their commits.
        journal: takes the events.
        ending: releases all that wait.
        local_states: from which restarted workers continue.
        step_limits: the most local steps of each worker.
        window: the steps that a worker inherits from a lost one at a time.
        epoch: the number of earlier servers of the run.
    """

    def __init__(
        self,
        server: Server,
        journal: Journal,
        ending: Ending,
        local_states: LocalStates,
        step_limits: Sequence[int],
        window: int,
        epoch: int = 0,
    ) -> None:
        self._server = server
        self._journal = journal
        self._ending = ending
        self._local_states = local_states
        self._step_limits = [int(steps) for steps in step_limits]
        self._window = window
        self._epoch = epoch
        self.step_ranges = [StepRange(worker, 0, steps) for worker, steps in enumerate(self._step_limits)]
        self.orphans: deque[StepRange] = deque()  # what lost workers have left
        self._incarnations = [0] * len(step_limits)
        self._wait_conditions: list[Callable[[int], bool]] = [server.waits]
        self._awaiting_reply: dict[int, asyncio.Future[None]] = {}
        self._awaiting_assignment: dict[int, asyncio.Future[None]] = {}
        self._restarting: set[int] = set()  # workers that have no assignment yet after a restore
        self._last_assignments: dict[int, tuple[AssignmentRequest, Assignment]] = {}
        ending.add_listener(lambda _: self._wake_everybody())

    def accepts(self, sender: SenderId, worker: int) -> bool:
        """Return whether a call comes from a worker's current process and is for this server; else record it."""
        if sender.epoch != self._epoch:
            reason = f"sent to the server of epoch {sender.epoch}; this is epoch {self._epoch}"
        elif sender.incarnation != self._incarnations[worker]:
            reason = f"sent by incarnation {sender.incarnation}, which was given up"
        else:
            return True
        self.record_event(worker, "refused", reason)
        return False

    def record_event(
        self,
        worker: int,
        kind: str,
        reason: str = "",
        lost_steps: int = 0,
        *,
        has_state: bool = False,
        update: int | None = None,
    ) -> None:
        """Record what has happened to a worker, by default at the present version of the center."""
        event = Event(
            update=self._server.version if update is None else update,
            time_s=self._journal.read_clock(),
            worker=worker,
            kind=kind,
            reason=reason,
            lost_steps=lost_steps,
            sequence=self._server.applied[worker],
            owner=self.step_ranges[worker].owner,
            first_step=self.step_ranges[worker].first_step,
            kept=int(has_state),
        )
        self._journal.events.append(event.row())

    def add_wait_condition(self, condition: Callable[[int], bool]) -> None:
        """Let a worker wait as long as a condition holds for it, also if the server has answered it."""
        self._wait_conditions.append(condition)

    def waits(self, worker: int) -> bool:
        """Return whether a worker may not go on yet."""
        return any(condition(worker) for condition in self._wait_conditions)

    async def wait_for_reply(self, worker: int) -> None:
        """Wait until a worker may go on, or training has ended."""
        if self.waits(worker) and not self._ending.has_ended:
            await _wait_in(self._awaiting_reply, worker)

    def release_answered(self) -> None:
        """End the waits of the workers that may go on."""
        _wake(self._awaiting_reply, [worker for worker in self._awaiting_reply if not self.waits(worker)])

    def advance(self, applied: Applied) -> None:
        """Count the steps of an update's committers, and let those that are done inherit steps of lost workers."""
        for commit in applied.all_deliveries:
            worker = commit.worker
            step_range = self.step_ranges[worker]
            self.step_ranges[worker] = step_range._replace(first_step=step_range.first_step + commit.steps)
            if step_range.is_inherited:  # its one window may have ended early
                self._orphan_rest(worker)
            if worker in self._last_assignments:  # it has arrived, so its arrays need not be kept
                request, assignment = self._last_assignments[worker]
                self._last_assignments[worker] = request, assignment._replace(center=None, local_state=None)
            if commit.last:
                self._inherit_window(worker)
        self.offer_assignments()

    def restart(self, workers: Iterable[int]) -> None:
        """Let workers pull the center as soon as they may, not when they ask: all shards then give the same version."""
        self._restarting = set(workers)
        self.offer_assignments()

    def offer_assignments(self) -> None:
        """Prepare the assignments of restarting workers that need not wait, and wake all that wait for one."""
        for worker in sorted(self._restarting):
            if assignment := self._find_assignment(worker, is_new=True):
                self._last_assignments[worker] = AssignmentRequest(self._incarnations[worker], NO_COMMIT), assignment
                self._restarting.discard(worker)
        _wake(self._awaiting_assignment)

    async def next_assignment(self, sender: SenderId, worker: int, sequence: int) -> Assignment | None:
        """Return the assignment of a worker that is new or has finished its steps; None: it stops.

        The call waits while the worker must not start yet, or while active workers may still be lost and leave work.
        A repeated request gets the same answer.
        """
        request = AssignmentRequest(sender.incarnation, sequence)
        while not self._ending.has_ended and self.accepts(sender, worker):
            answered, assignment = self._last_assignments.get(worker, (None, None))
            if answered == request:
                return assignment
            if answered is not None and answered > request:  # a late copy, whose sender has the answer already
                return None
            if assignment := self._find_assignment(worker, is_new=sequence == NO_COMMIT):
                self._last_assignments[worker] = request, assignment
                return assignment
            if not self._server.active:
                return None
            await _wait_in(self._awaiting_assignment, worker)
        return None

    def _find_assignment(self, worker: int, is_new: bool) -> Assignment | None:
        """Return what a worker can train on now; None: nothing yet."""
        if is_new and self.waits(worker):
            return None
        if is_new and self._incarnations[worker]:
            return self._assign_from_center(worker, "replaced")
        if is_new:
            reason = "its server was restored" if self._epoch else "it starts late"
            return self._assign_from_center(worker, "returned", reason)
        if self.step_ranges[worker].steps:  # it inherited them with its last commit
            progress = self._server.known_progress[worker]
            return Assignment(self._server.applied[worker], self.step_ranges[worker], progress=progress)
        if self._inherit_window(worker):
            return self._assign_from_center(worker, "returned", "it was done when others left work")
        return None

    def _assign_from_center(self, worker: int, event_kind: str, reason: str = "") -> Assignment:
        sequence = self._server.applied[worker]
        local_state = self._local_states.get(worker, sequence)
        self.record_event(worker, event_kind, reason, has_state=local_state is not None)
        center = jax.tree.map(np.asarray, self._server.pull(worker))
        return Assignment(sequence, self.step_ranges[worker], center, local_state, self._server.progress)

    def _inherit_window(self, worker: int) -> bool:
        """Give a worker the next window of a lost worker's budget; return whether there was one."""
        if not self.orphans:
            return False
        orphan = self.orphans.popleft()
        end = min(orphan.first_step + self._window, orphan.end)
        if end < orphan.end:
            self.orphans.appendleft(orphan._replace(first_step=end))
        self.step_ranges[worker] = orphan._replace(end=end, is_inherited=True)
        self._server.join(worker)
        self.record_event(worker, "taken over")
        return True

    def lose(self, workers: Sequence[int], incarnation: int, reason: str) -> list[int]:
        """Refuse further calls of an incarnation of some workers; return the workers whose current one it was."""
        lost = [worker for worker in workers if self._incarnations[worker] == incarnation]
        for worker in lost:
            self.record_event(worker, "lost", reason, min(self._window, self.step_ranges[worker].steps))
            self._incarnations[worker] += 1
            self._awaiting_assignment.pop(worker, None)
            self._restarting.discard(worker)
            self._server.forget(worker)
        _wake(self._awaiting_reply, lost)
        return lost

    def orphan(self, workers: Sequence[int]) -> list[Applied]:
        """Leave the budgets of lost workers to the others; return the updates that waited only for the lost ones."""
        for worker in workers:
            self.record_event(worker, "orphaned")
            self._orphan_rest(worker)
        updates = self._server.lose(workers)
        _wake(self._awaiting_assignment)
        return updates

    def _orphan_rest(self, worker: int) -> None:
        """Leave a worker's remaining steps to others. The rest of an inherited window is the next to be inherited."""
        step_range = self.step_ranges[worker]
        if step_range.steps > 0 and step_range.is_inherited:
            self.orphans.appendleft(step_range._replace(is_inherited=False))
        elif step_range.steps > 0:
            self.orphans.append(step_range)
        self.step_ranges[worker] = step_range._replace(end=step_range.first_step)

    def leave_work(self, workers: Sequence[int]) -> bool:
        """Return whether the loss of some workers leaves work undone."""
        if self._ending.has_ended:
            return False
        return bool(self.orphans) or any(self.step_ranges[worker].steps > 0 for worker in workers)

    def save(self) -> dict[str, Any]:
        """Return the state for `load`; JSON can hold it."""
        return {"places": list(self.step_ranges), "orphans": list(self.orphans), "budget": self._step_limits}

    def load(self, saved: Mapping[str, Any]) -> None:
        """Restore what `save` returned. The budget may have grown since, which extends each worker's last range."""
        former_limits = saved["budget"]

        def extend(step_range: StepRange, is_last: bool) -> StepRange:
            if is_last and step_range.steps:
                return step_range._replace(end=self._step_limits[step_range.owner])
            return step_range

        own_ranges = [StepRange(*fields) for fields in saved["places"]]
        orphans = [StepRange(*fields) for fields in saved["orphans"]]
        self.step_ranges = [extend(own, not own.is_inherited) for own in own_ranges]
        self.orphans = deque(extend(orphan, orphan.end == former_limits[orphan.owner]) for orphan in orphans)

    def _wake_everybody(self) -> None:
        _wake(self._awaiting_reply)
        _wake(self._awaiting_assignment)


async def _wait_in(waiting: dict[int, asyncio.Future[None]], worker: int) -> None:
    """Wait until a worker is woken. A retry of its call shares the future, so none of them may cancel it."""
    await asyncio.shield(waiting.setdefault(worker, asyncio.get_running_loop().create_future()))


def _wake(waiting: dict[int, asyncio.Future[None]], workers: Iterable[int] | None = None) -> None:
    """Wake some of the waiting workers, by default all."""
    for worker in list(waiting if workers is None else workers):
        if future := waiting.pop(worker, None):
            future.set_result(None)

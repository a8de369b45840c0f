"""The server side of an exchange mode. This base class has the path of a commit, whose steps the modes extend.

admit -> deliver -> take_commit -> publish (write_replies, stop criteria) -> record_last_update
"""

import time
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from distopt.errors import listed
from distopt.launchers.ray.control.ending import Ending
from distopt.launchers.ray.control.gate import CommitGate, wait_until
from distopt.launchers.ray.control.journal import Journal
from distopt.launchers.ray.control.local_state import LocalStates
from distopt.launchers.ray.control.membership import Members
from distopt.launchers.ray.protocol import Assignment, SenderId, ServerSetup
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.launchers.ray.transport.link import Actor
from distopt.records import Checkpoint, Row
from distopt.rules import DistributedOptimizer, Params
from distopt.runs.stops import DONE, Cause, Stop
from distopt.system.terminal import run_warnings
from distopt.training.server.messages import Applied, Delivery, Diverged, Misfit
from distopt.training.server.server import Server

Arrays = dict[str, Any]  # a tree of a checkpoint's arrays, or of their shapes
Numbers = dict[str, Any]  # the rest of a checkpoint, which JSON can hold


class ServerParts(NamedTuple):
    """The parts that every server-side actor has."""

    setup: ServerSetup
    rules: DistributedOptimizer
    server: Server
    journal: Journal
    ending: Ending
    gate: CommitGate
    local_states: LocalStates
    members: Members


class UnrecordedUpdate(NamedTuple):
    """An update whose workers are answered, and whose rows are not yet in the journal."""

    applied: Applied
    server_s: float  # of the server's work on each commit


class Backend:
    """Applies commits. All methods run in the actor's event loop, and none may `await` within an update."""

    def __init__(self, parts: ServerParts) -> None:
        self.setup = parts.setup
        self.rules = parts.rules
        self.server = parts.server
        self.journal = parts.journal
        self.ending = parts.ending
        self.gate = parts.gate
        self.local_states = parts.local_states
        self.members = parts.members
        self.server_hosts: dict[int, str] = {}  # by rank, from `connect` on if there are several
        self._unrecorded: UnrecordedUpdate | None = None
        self._last_stateless: dict[int, int] = {}  # by worker, its last commit for which it has kept no state

    # Start-up

    @classmethod
    def make_server(cls, setup: ServerSetup, rules: DistributedOptimizer) -> Server:
        """Return the server that counts versions and sequence numbers."""
        raise NotImplementedError

    def compile(self) -> None:
        """Compile the programs of updates."""

    def open_endpoint(self, node: str) -> Endpoint:
        """Return where workers reach this server's slots."""
        return Endpoint(node)

    def connect(self, servers: Sequence[Actor]) -> None:
        """Take the actors of all servers, this one included. Unlike the other methods, it runs in a thread."""

    def start(self, center: Params) -> None:
        """Take the initial parameters. Every worker has opened the slots."""
        raise NotImplementedError

    # The path of a commit

    @property
    def version(self) -> int:
        """The number of updates as the run's tables count them."""
        return self.server.version

    def is_new(self, commit: Delivery) -> bool:
        """Return whether a commit was neither applied nor dropped; a retry of one that was changes nothing."""
        return commit.sequence > self.server.applied[commit.worker]

    async def admit(self, commit: Delivery, local_state: np.ndarray | None = None) -> bool:
        """Return whether a commit's sender is current. A new commit waits here while a checkpoint is taken."""
        self.journal.exchanges += 1
        while self.members.accepts(SenderId.read(commit), commit.worker):
            if not self.is_new(commit):
                return True
            if local_state is not None:
                self.keep_local_state(commit, local_state)
            if not commit.has_state:
                self._last_stateless[commit.worker] = max(commit.sequence, self._last_stateless.get(commit.worker, 0))
            if not self.gate.holds(commit):
                return True
            self.journal.begin_pause()
            await self.gate.wait_until_open()
        return False

    def keep_local_state(self, commit: Delivery, local_state: np.ndarray) -> None:
        """Keep the state that came with a new commit."""
        self.local_states.put(commit.worker, commit.sequence, local_state)

    async def deliver(self, commit: Delivery) -> None:
        """Take a commit, unless it is waiting already, and wait until its worker may go on."""
        self.record_last_update()
        if not (self.ending.has_ended or self.members.waits(commit.worker)):
            began = time.perf_counter()
            try:
                applied = self.take_commit(commit)
            except Misfit as error:
                self.ending.halt(Stop(Cause.FAILURE, str(error), is_own=True))
                return
            if applied is not None:
                self.publish(applied, began)
        await self.members.wait_for_reply(commit.worker)

    def take_commit(self, commit: Delivery) -> Applied | None:
        """Give the server a new commit, and return its effect if it has one yet."""
        return self.server.deliver(commit)

    def publish(self, applied: Applied, began: float) -> None:
        """Answer the workers of an update that was begun at a `perf_counter`, and check the stop criteria."""
        self.record_last_update()
        measured = self.write_replies(applied)
        server_s = (time.perf_counter() - began) / max(1, len(applied.deliveries))
        if applied.all_deliveries:
            self.journal.update_time_s = self.journal.read_clock()
        self._unrecorded = UnrecordedUpdate(measured, server_s)
        self.members.advance(applied)
        used_steps = self.server.progress.used_steps
        if stop := self.setup.stop_policy.check_update(applied.version, self.journal.update_time_s, used_steps):
            self.request_stop(stop)
        self.halt_if_finished()
        self.members.release_answered()

    def write_replies(self, applied: Applied) -> Applied:
        """Make an update's replies available; return the update with the measurements for its rows."""
        return self.server.measure(applied)

    def record_last_update(self) -> None:
        """Put the last update into the journal, or halt if it diverged.

        This waits for the update's measurements. So it is put off until the next call, and no reply waits for it.
        """
        if self._unrecorded is None:
            return
        applied, server_s = self._unrecorded
        self._unrecorded = None
        try:
            rows = self.server.rows(applied, self.journal.update_time_s)
        except Diverged as error:
            self.ending.halt(Stop(Cause.DIVERGENCE, str(error)))
            return
        self.record_commits([self.journal.deduct_pause(row) | {"server_s": server_s} for row in rows])
        self.journal.samples += applied.samples
        if applied.deliveries and self.journal.cadence.due(applied.version, self.journal.update_time_s):
            self.take_snapshot()

    def record_commits(self, rows: list[Row]) -> None:
        """Put the rows of an update into the journal."""
        self.journal.add_commits(rows)

    def take_snapshot(self) -> None:
        """Keep the present version for evaluation, now or once workers have sent it."""
        self.journal.add_snapshot(self.version, self.server.result)

    # Lost workers, and the end of training

    async def next_assignment(self, sender: SenderId, worker: int, sequence: int) -> Assignment | None:
        """Return the assignment of a worker that is new or has finished its steps; None: it stops."""
        return await self.members.next_assignment(sender, worker, sequence)

    def continue_without(self, workers: Sequence[int], newly_lost: Sequence[int]) -> bool:
        """Continue after the loss of an actor's workers; return whether they leave work undone."""
        return self.members.leave_work(workers)

    def request_stop(self, stop: Stop) -> None:
        """End training as soon as the mode can."""
        self.record_last_update()  # a divergence takes precedence
        self.ending.halt(stop)

    def find_final_stop(self) -> Stop | None:
        """Return the stop once no work is left. Workers that are done may still inherit that of lost ones."""
        return DONE if self.server.admission.over and not self.members.orphans else None

    def halt_if_finished(self) -> None:
        """End training if no work is left."""
        if not self.ending.has_ended and (stop := self.find_final_stop()):
            self.record_last_update()  # a divergence takes precedence
            self.ending.halt(stop)

    def flush_rule(self) -> None:
        """Apply what the rule still buffers when training is over."""
        self.server.finish()

    # Checkpoints

    async def wait_for_states(self) -> None:
        """Let training go on until the workers, which were asked to, have kept their states at their last commits."""
        await wait_until(lambda: self.ending.has_ended or not any(map(self._is_stateless, self._last_stateless)))

    def _is_stateless(self, worker: int) -> bool:
        return self._needs_state(worker) and self._last_stateless.get(worker, -1) >= self.server.applied[worker]

    def _needs_state(self, worker: int) -> bool:
        """Return whether a worker would continue from a checkpoint with the state of its last commit."""
        has_work_left = worker in self.server.active or worker in self.server.pending
        starts_afresh = worker in self.server.refused and self.setup.spec.execution.faults.resets_refused_workers
        return has_work_left and not starts_afresh

    def require_states(self) -> None:
        """Raise RuntimeError if a checkpoint would lack states. After a failure, inner optimizers may start afresh."""
        lost = [
            str(worker)
            for worker in self.setup.own_workers or range(self.setup.workers)
            if self.local_states.lacks(worker, self.server.applied[worker])
            and (self._needs_state(worker) if self.ending.has_ended else self._is_stateless(worker))
        ]
        if not lost:
            return
        workers = f"workers {listed(lost, 8)}"
        if not self.ending.has_ended or self.local_states.has_more_than_optimizer:
            raise RuntimeError(f"the states of {workers} are missing")
        run_warnings.add(f"the last checkpoint lacks the inner optimizers of {workers}: they start afresh")

    async def cut_after_failure(self) -> Sequence[Checkpoint]:
        """Do as `pause_at_cut` once a worker's failure has ended training; raises RuntimeError if there is no cut."""
        return await self.pause_at_cut()

    async def pause_at_cut(self) -> Sequence[Checkpoint]:
        """Pause at a consistent cut, and return the states of the other servers there."""
        self.gate.close()
        return ()

    def resume_after_cut(self) -> None:
        """Continue after a checkpoint, which may have been cancelled."""
        self.journal.end_pause()
        self.gate.open()

    def save(self) -> tuple[Arrays, Numbers]:
        """Return the mode's state. Workers restart from the center, so their last pulls are left out."""
        arrays, numbers = self.server.save()
        return {"center": arrays["center"], "state": arrays["state"]}, {"server": numbers}

    def describe_arrays(self, numbers: Numbers) -> Arrays:
        """Return the shapes of the arrays that were saved with these numbers."""
        return self.save()[0]

    def load(self, arrays: Arrays, numbers: Numbers) -> None:
        """Restore what `save` returned."""
        pulled = [arrays["center"] for _ in self.server.save()[0]["pulled"]]
        self.server.load({**arrays, "pulled": pulled}, numbers["server"])

    def restart_workers(self) -> None:
        """Decide where this server's workers continue after `load`."""
        self.members.restart(self.setup.own_workers or range(self.setup.workers))

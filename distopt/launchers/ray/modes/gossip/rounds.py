"""Synchronous gossip: in each round a worker waits for the messages of its neighbours."""

from collections.abc import Sequence
from typing import cast

import jax
import numpy as np

from distopt.launchers.ray.control.backend import Arrays, Numbers, ServerParts
from distopt.launchers.ray.control.gate import wait_until
from distopt.launchers.ray.modes.gossip.backend import Registry
from distopt.launchers.ray.modes.gossip.peers import MessageBuffers
from distopt.launchers.ray.modes.gossip.protocol import Parcel, Permit, RegistryApi
from distopt.launchers.ray.modes.gossip.replicas import make_initial_replica, select_replica
from distopt.launchers.ray.protocol import Assignment, SenderId, ServerSetup
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.launchers.ray.transport.shared_memory import KEPT, UP, Slots, Wire
from distopt.records import Checkpoint
from distopt.rules import Params
from distopt.runs.stops import Cause, Stop
from distopt.training.server.ledger import RoundLedger, Turn
from distopt.training.server.messages import Delivery
from distopt.training.worker.state import WorkerState

STOP = Permit(must_stop=True)


class RoundRegistry(Registry):
    """Workers keep their parameters, and send them after the rounds that are evaluated."""

    server: RoundLedger

    def __init__(self, parts: ServerParts) -> None:
        super().__init__(parts)
        setup = parts.setup
        self._replica_wire = Wire(make_initial_replica(self.rules, setup.shapes.params))
        self._buffers = MessageBuffers(self.server.peering, setup.shapes)
        slot_sizes = self._buffers.list_slot_sizes(Wire(setup.slot_shapes))
        self._files = Slots.create(setup.workers, *slot_sizes)
        self._slots = Slots(self._files, setup.workers, *slot_sizes)
        self._replicas: list[dict[int, Params]] = [{} for _ in range(parts.setup.workers)]  # by worker and round
        self._open_snapshots: dict[int, tuple[float, int]] = {}  # by round, its time and samples
        self._requested_stop: Stop | None = None  # takes effect once all workers have reached one round
        self._vanished: set[int] = set()  # workers that were lost before they sent their last parameters
        self._restored: dict[int, Assignment] = {}  # by worker, at the checkpoint

    @classmethod
    def _count_commits(cls, setup: ServerSetup) -> list[int]:
        limit = setup.stop_policy.max_updates
        return [commits if limit is None else min(commits, limit) for commits in super()._count_commits(setup)]

    def open_endpoint(self, node: str) -> Endpoint:
        """Return the files of the slots; workers on other nodes send by value."""
        return Endpoint(node, self._files)

    def start(self, center: Params) -> None:
        """Take the initial parameters."""
        self._slots.drop_names(self._files)
        for replicas in self._replicas:
            replicas[0] = make_initial_replica(self.rules, center)

    def keep_local_state(self, commit: Delivery, local_state: np.ndarray) -> None:
        """Keep a worker's state, which is that from before the commit's window."""
        self.local_states.put(commit.worker, commit.sequence - 1, local_state)

    @serves(RegistryApi.read_message)
    def read_message(self, worker: int, buffer: int) -> np.ndarray:
        """Return a copy of what one of a worker's buffers holds."""
        return np.array(self._buffers.get(self._slots, worker, buffer))

    @serves(RegistryApi.write_messages)
    def write_messages(self, sender: SenderId, worker: int, sequence: int, parcels: Sequence[Parcel]) -> None:
        """Write into buffers. A late copy of the call changes nothing, since they may have been used again."""
        if self.members.accepts(sender, worker) and sequence > self.server.applied[worker]:
            for parcel in parcels:
                self._buffers.get(self._slots, parcel.worker, parcel.buffer)[:] = parcel.payload

    @serves(RegistryApi.request_turn)
    async def request_turn(self, commit: Delivery, local_state: np.ndarray | None = None) -> Permit:
        """Take a commit without its message, and wait for its turn."""
        worker = commit.worker
        if local_state is None and commit.has_state:
            local_state = self._slots.get(KEPT, worker, commit.sequence)
        if not await self.admit(commit, local_state):
            return STOP
        if commit.sequence > self.server.ends[worker]:  # the others stop before this round
            return STOP
        if self.server.turn(worker, commit.sequence) is None:
            await self.deliver(commit)
        turn = self.server.turn(worker, commit.sequence)
        if turn is None or self._is_aborted:
            return STOP
        return self._make_permit(worker, turn)

    def _make_permit(self, worker: int, turn: Turn) -> Permit:
        return Permit(
            must_stop=turn.sequence >= self.server.ends[worker],
            turn=turn,
            is_evaluated=self.journal.cadence.due(turn.sequence, self.journal.read_clock()),
        )

    @property
    def _is_aborted(self) -> bool:
        return self.ending.is_caused_by(Cause.DIVERGENCE)

    def _is_done(self, worker: int) -> bool:
        """Return whether a worker has made its last commit, and has sent its last parameters."""
        return super()._is_done(worker) and self.server.ends[worker] in self._replicas[worker]

    @serves(RegistryApi.store_replica)
    def store_replica(self, worker: int, round_number: int, payload: np.ndarray) -> None:
        """Take a worker's parameters after a round."""
        if round_number not in self._replicas[worker]:
            self._replicas[worker][round_number] = self._replica_wire.read(np.array(payload))
        self._complete_snapshots()
        if self._is_done(worker):
            self.server.done.add(worker)
            self._advance_ledger()

    def take_snapshot(self) -> None:
        """Keep the replicas after the present round, once all are there."""
        self._open_snapshots[self.version] = self.journal.update_time_s, self.journal.samples
        self._complete_snapshots()

    def _complete_snapshots(self) -> None:
        """Make the snapshots of the rounds whose replicas have all arrived."""
        for number in sorted(self._open_snapshots):
            workers = [worker for worker in range(self.setup.workers) if not self._is_missing(worker, number)]
            replicas = [self._replicas[worker].get(min(number, self.server.ends[worker])) for worker in workers]
            if not replicas or any(replica is None for replica in replicas):
                return
            stacked = jax.tree.map(lambda *leaves: np.stack(leaves), *replicas)
            self.journal.snapshots.add(number, *self._open_snapshots.pop(number), stacked)
            self._drop_replicas_before(number)

    def _is_missing(self, worker: int, number: int) -> bool:
        """Return whether a lost worker has no parameters to evaluate after a round."""
        gone = self.server.gone.get(worker)
        return gone is not None and (number > gone.last or (number == gone.last and worker in self._vanished))

    def _drop_replicas_before(self, number: int) -> None:
        """Drop older replicas, except for each worker's latest one."""
        for replicas in self._replicas:
            for old in [held for held in replicas if held < min(number, max(replicas))]:
                del replicas[old]

    def request_stop(self, stop: Stop) -> None:
        """End training after the round that the furthest worker is in, so that all get there."""
        self.record_last_update()
        if self.ending.has_ended:
            return
        is_first_request = self._requested_stop is None
        self._requested_stop = self._requested_stop or stop
        if stop.cause is Cause.FAILURE:  # nobody will be replaced
            self._remove_from_graph(self._unreplaced)
        if is_first_request:
            self.server.stop_after()
        self._advance_ledger()
        self.halt_if_finished()

    def find_final_stop(self) -> Stop | None:
        """Return the requested stop, once every worker has done what it may do."""
        return None if self.server.active else self._requested_stop

    def _orphan(self, gone: list[int], reason: str = "") -> None:
        for worker in gone:
            last_round = self.server.applied[worker]  # it may be ahead of the others
            if last_round not in self._replicas[worker]:
                self._vanished.add(worker)
            has_replica = worker not in self._vanished
            self.members.record_event(worker, "orphaned", reason, update=last_round, has_state=has_replica)
        self.server.lose(gone)
        self._complete_snapshots()

    def _restart_worker(self, worker: int, *, is_replacement: bool) -> Assignment:
        last_round = self.server.applied[worker]
        assignment = self._restored.get(worker)
        if assignment is None or assignment.sequence != last_round:
            assignment = self._make_assignment(worker, max(0, last_round - 1))  # it repeats that round's message
        if is_replacement:  # a restored worker is exactly where it was
            self.members.record_event(worker, "replaced", has_state=assignment.local_state is not None)
        return assignment

    async def wait_for_states(self) -> None:
        """Leave it to `pause_at_cut`."""

    async def cut_after_failure(self) -> Sequence[Checkpoint]:
        """Raise RuntimeError: the others have gone on without the lost worker."""
        raise RuntimeError("the replica of a lost worker is missing")

    async def pause_at_cut(self) -> Sequence[Checkpoint]:
        """Let all workers reach the furthest round. Their next commits bring their states after it."""
        cut = max(self.server.applied)
        if self.setup.spec.limits.checkpoints.is_automatic:  # the windows under way may have begun without a copy
            cut += 1
        self.gate.close(only_for=lambda commit: commit.sequence > cut)
        await self._wait_for_states(cut)
        return ()

    async def _wait_for_states(self, cut: int) -> None:
        """Wait until every worker's state after a round is here, or its last parameters if it is done by then."""

        def has_reached_cut(worker: int) -> bool:
            if self.server.ends[worker] > cut:
                return self.local_states.get(worker, cut) is not None
            return worker in self.server.gone or self._is_done(worker)

        await wait_until(lambda: all(map(has_reached_cut, range(self.setup.workers))))

    def save(self) -> tuple[Arrays, Numbers]:
        """Return the parameters of the workers that are done, the messages for later rounds, and the counts."""
        done = filter(self._is_done, range(self.setup.workers))
        replicas = {worker: self._replicas[worker][self.server.ends[worker]] for worker in done}
        arrays, numbers = self._save_with(replicas, self._vanished)
        delayed_senders = range(self.setup.workers) if self.server.peering.lag else ()
        return arrays | {"mail": [self._slots.get(UP, worker, 0) for worker in delayed_senders]}, numbers

    def describe_arrays(self, numbers: Numbers) -> Arrays:
        """Return the shapes of what `save` returned."""
        replica = make_initial_replica(self.rules, self.server.center)
        return self.save()[0] | {"replicas": dict.fromkeys(numbers["replicas"], replica)}

    def load(self, arrays: Arrays, numbers: Numbers) -> None:
        """Restore what `save` returned."""
        super().load(arrays, numbers)
        for worker, messages in enumerate(arrays["mail"]):
            self._slots.get(UP, worker, 0)[:] = messages
        self._vanished = set(numbers["vanished"])
        for name, params in arrays["replicas"].items():
            worker = int(name)
            self._replicas[worker] = {self.server.ends[worker]: params}
            self.server.done.add(worker)

    def restart_workers(self) -> None:
        """Let workers continue from their saved states."""
        for name, state in self.local_states.save(self.server.applied).items():
            worker = int(name)
            self._replicas[worker] = {self.version: select_replica(self.rules, cast(WorkerState, state))}
            self._restored[worker] = self._make_assignment(worker, self.version)

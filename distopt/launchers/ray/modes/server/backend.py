"""The parameter server: `distopt.training.server.server.Server` behind one call per exchange."""

import asyncio
import time
from collections.abc import Mapping, Sequence

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.control.backend import Backend, ServerParts
from distopt.launchers.ray.modes.server.held_states import StateHolders
from distopt.launchers.ray.modes.server.protocol import ParameterServerApi, Response, SlotId, Wires
from distopt.launchers.ray.protocol import SenderId, ServerSetup
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.launchers.ray.transport.link import Actor
from distopt.launchers.ray.transport.shared_memory import CENTER, DOWN, KEPT, UP, Slots, Wire, make_zeros
from distopt.records import Checkpoint
from distopt.rules import DistributedOptimizer, Params, Reply
from distopt.training.server.messages import Applied, Delivery
from distopt.training.server.server import Server
from distopt.training.server.update import compile_fold_of

STOP = Response(must_stop=True)


class ParameterServer(Backend):
    """The single writer of a center."""

    def __init__(self, parts: ServerParts) -> None:
        super().__init__(parts)
        setup = parts.setup
        self._synchrony = parts.rules.synchrony
        self._wires = Wires(setup.shapes)
        # Equal replies share one slot if no worker can be a round ahead.
        self._shares_replies = self._synchrony.barrier(setup.workers)
        sizes = self._wires.list_slot_sizes(Wire(setup.slot_shapes))
        self._files = Slots.create(setup.workers, *sizes, members=setup.own_workers, broadcast=self._shares_replies)
        self._slots = Slots(self._files, setup.workers, *sizes)
        self._state_holders = StateHolders(parts)
        self._reply_slots: dict[int, SlotId] = {}  # by worker, of its last reply
        self._last_pulls: dict[int, int] = {}  # by worker, the commit for which it last fetched the center

    @classmethod
    def make_server(cls, setup: ServerSetup, rules: DistributedOptimizer) -> Server:
        """Return the server, with zeros as its center until `start`."""
        return Server(
            rules,
            make_zeros(setup.shapes.params),
            setup.workers,
            compile_fold_of(setup.source),
            guarded=setup.spec.execution.faults.refuses_bad_commits,
            members=setup.own_workers,
        )

    def compile(self) -> None:
        """Compile the update for every number of commits that is planned."""
        self.server.warm_up(self.setup.shapes.message, self.setup.last_round_sizes)

    def open_endpoint(self, node: str) -> Endpoint:
        """Return the files of the slots."""
        return Endpoint(node, self._files)

    def start(self, center: Params) -> None:
        """Take the initial center."""
        self._slots.drop_names(self._files)
        self.server.reset(jax.tree.map(jnp.array, center), self.setup.workers)

    @serves(ParameterServerApi.add_state_holder)
    def add_state_holder(self, workers: Sequence[int], actor: Actor) -> None:
        """Note that an actor holds the states of its workers."""
        self._state_holders.add(workers, actor)

    @serves(ParameterServerApi.pull)
    def pull(self, sender: SenderId, worker: int, sequence: int, by_value: bool) -> Response:
        """Answer a worker that fetches the center before a commit."""
        self.record_last_update()
        if self.ending.has_ended or not self.members.accepts(sender, worker):
            return STOP
        slot = self._slots.get(CENTER, worker, sequence)
        if sequence > max(self._last_pulls.get(worker, 0), self.server.applied[worker]):
            self._last_pulls[worker] = sequence
            self._wires.center.write(self.server.pull(worker), slot)
        return Response(must_stop=False, payload=slot if by_value else None)

    @serves(ParameterServerApi.exchange)
    async def exchange(
        self, commit: Delivery, payload: np.ndarray | None, local_state: np.ndarray | None = None
    ) -> Response:
        """Take a commit, wait until its worker may go on, and answer with the reply."""
        worker = commit.worker
        if local_state is None and commit.has_state and not self._state_holders.holds(commit):
            local_state = self._slots.get(KEPT, worker, commit.sequence)
        if not await self.admit(commit, local_state):
            return STOP
        self._slots.busy[worker] = 1
        if self.is_new(commit) or self.members.waits(worker):
            await self.deliver(self._attach_message(commit, payload))
        self._slots.busy[worker] = 0
        if self.is_new(commit):  # training ended first, or the worker was given up
            return STOP
        return self._make_response(commit, by_value=payload is not None)

    def _attach_message(self, commit: Delivery, payload: np.ndarray | None) -> Delivery:
        """Return a commit with a view of its message, or with a flaw if it came by value and has the wrong size."""
        wire = self._wires.message.in_round(commit.sequence)
        if payload is None:
            payload = self._slots.get(UP, commit.worker, commit.sequence)[: wire.buffer_bytes]
        if payload.nbytes != wire.buffer_bytes:
            return commit._replace(flaw=f"it has {payload.nbytes} bytes instead of {wire.buffer_bytes}")
        return commit if commit.flaw else commit._replace(message=wire.read(payload))

    def _make_response(self, commit: Delivery, by_value: bool) -> Response:
        worker = commit.worker
        response = Response(self.ending.has_ended, progress=self.server.known_progress[worker])
        if worker in self.server.refused:  # its reply is the center, which may not fit its slot
            return response._replace(payload=self._wires.params.pack(self.server.replies[worker]), is_refused=True)
        if not self._synchrony.answered(commit.sequence):
            return response
        slot = self._reply_slots.get(worker, SlotId(worker, commit.sequence))
        if not by_value:
            return response._replace(reply_slot=slot)
        reply_bytes = self._wires.reply.in_round(commit.sequence).buffer_bytes
        return response._replace(payload=self._slots.get(DOWN, *slot)[:reply_bytes])

    @serves(ParameterServerApi.is_free)
    def is_free(self) -> bool:
        """Return whether no commit waits for an answer."""
        return not self._slots.busy.any()

    def take_commit(self, commit: Delivery) -> Applied | None:
        """Take a new commit. Others may join an update that has its quorum, but only within the grace time."""
        applied = self.server.deliver(commit)
        self._start_grace_timer()
        return applied

    def _start_grace_timer(self) -> None:
        if self.server.admission.due:
            asyncio.get_running_loop().call_later(self._synchrony.grace, self._end_grace_time, self.server.version)

    def _end_grace_time(self, version: int) -> None:
        """Make the update after a version, unless the last worker has completed it meanwhile."""
        self.record_last_update()
        if self.gate.is_closed:
            self._start_grace_timer()
        elif not self.ending.has_ended and self.server.version == version and self.server.admission.due:
            self._apply_due_update()

    def _apply_due_update(self) -> None:
        began = time.perf_counter()
        if applied := self.server.close():
            self.publish(applied, began)

    def write_replies(self, applied: Applied) -> Applied:
        """Write the replies into the slots in which their workers read them."""
        # Commits are views of their slots. Wait first: once answered, a worker overwrites its slot.
        jax.block_until_ready((self.server.center, self.server.state))
        if self.setup.spec.execution.faults.resets_refused_workers:
            for worker in applied.refused:
                self.local_states.drop(worker)
        self._fill_reply_slots(applied.replies)
        return super().write_replies(applied)

    def _fill_reply_slots(self, replies: Mapping[int, Reply]) -> None:
        slots_by_reply: dict[int, SlotId] = {}
        for worker, reply in replies.items():
            if worker in self.server.refused:
                continue
            own_slot = SlotId(worker, self.server.applied[worker])
            slot = slots_by_reply.setdefault(id(reply), own_slot) if self._shares_replies else own_slot
            self._reply_slots[worker] = slot
            if slot == own_slot:
                self._wires.reply.in_round(slot.sequence).write(reply, self._slots.get(DOWN, *slot))

    def continue_without(self, workers: Sequence[int], newly_lost: Sequence[int]) -> bool:
        """Forget what lost workers were doing; with `on_worker_loss=continue` the others stop waiting for them."""
        began = time.perf_counter()
        self._state_holders.remove(newly_lost)
        for worker in newly_lost:
            self._last_pulls.pop(worker, None)
            self._slots.busy[worker] = 0
        continues = self.setup.spec.execution.faults.continues_without_workers
        if continues and newly_lost and not self.ending.has_ended:
            for applied in self.members.orphan(newly_lost):
                self.publish(applied, began)
            self._start_grace_timer()
            self.halt_if_finished()
        return super().continue_without(workers, newly_lost)

    async def pause_at_cut(self) -> Sequence[Checkpoint]:
        """Pause between two updates, and fetch the states that workers hold."""
        self.gate.close()
        await self._collect_states()
        return ()

    async def _collect_states(self) -> None:
        """Fetch the states that workers hold; raises RuntimeError if some are missing."""
        await self._state_holders.fetch_states(self._needs_state)
        self.require_states()

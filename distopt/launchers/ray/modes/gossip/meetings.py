"""Asynchronous gossip: a worker that has committed averages its value with that of one neighbour."""

import time
from collections.abc import Sequence

import jax
import numpy as np

from distopt.launchers.ray.control.backend import Arrays, Numbers
from distopt.launchers.ray.control.gate import wait_until
from distopt.launchers.ray.modes.gossip.backend import STOP, Registry
from distopt.launchers.ray.modes.gossip.protocol import Permit, RegistryApi
from distopt.launchers.ray.protocol import Assignment, SenderId
from distopt.launchers.ray.remote import serves
from distopt.records import Checkpoint
from distopt.rules import Params
from distopt.training.server.ledger import MeetingLedger, Turn


class MeetingRegistry(Registry):
    """Every worker's value is in shared memory, so that it is met while it computes, and outlives its process."""

    server: MeetingLedger

    def start(self, center: Params) -> None:
        """Give every worker the initial value."""
        super().start(center)
        for worker in range(self.setup.workers):
            self._write_first_value(worker, center)

    def _write_first_value(self, worker: int, value: Params) -> None:
        self._params_wire.write(value, self._buffers.get(self._slots, worker, 0))

    def _read_value(self, worker: int) -> Params:
        return self._params_wire.read(self.read_message(worker, self.server.places[worker]))

    def _read_values(self) -> list[Params]:
        return [self._read_value(worker) for worker in range(self.setup.workers)]

    def _make_permit(self, worker: int, turn: Turn) -> Permit:
        return Permit(must_stop=False, turn=turn)

    @serves(RegistryApi.end_meeting)
    def end_meeting(self, sender: SenderId, worker: int, sequence: int) -> Permit:
        """Count the meeting after a worker's commit."""
        if self.ending.has_ended or not self.members.accepts(sender, worker):
            return STOP
        self.record_last_update()
        began = time.perf_counter()
        if (applied := self.server.met(worker, sequence)) is not None:
            self.publish(applied, began)
        return Permit(must_stop=self.ending.has_ended or self._is_done(worker))

    def take_snapshot(self) -> None:
        """Keep the values after a meeting."""
        stacked = jax.tree.map(lambda *leaves: np.stack(leaves), *self._read_values())
        self.journal.add_snapshot(self.version, stacked)

    def _orphan(self, gone: list[int]) -> None:
        for worker in gone:
            self.members.record_event(worker, "orphaned", has_state=True)
        self.server.lose(gone)

    def _restart_worker(self, worker: int, *, is_replacement: bool) -> Assignment:
        assignment = self._make_assignment(worker, self.server.applied[worker], self._read_value(worker))
        has_state = assignment.local_state is not None
        if is_replacement:
            self.members.record_event(worker, "replaced", has_state=has_state)
        else:
            self.members.record_event(worker, "returned", "its server was restored", has_state=has_state)
        return assignment

    async def pause_at_cut(self) -> Sequence[Checkpoint]:
        """Let the meetings under way end."""
        self.gate.close(only_for=lambda commit: not self.server.under_way(commit.worker))
        await wait_until(lambda: not any(map(self.server.under_way, range(self.setup.workers))))
        return ()

    def save(self) -> tuple[Arrays, Numbers]:
        """Return the values, and the counts."""
        return self._save_with(dict(enumerate(self._read_values())))

    def load(self, arrays: Arrays, numbers: Numbers) -> None:
        """Restore what `save` returned."""
        super().load(arrays, numbers)
        for name, value in arrays["replicas"].items():
            self._write_first_value(int(name), value)

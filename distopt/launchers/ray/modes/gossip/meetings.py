"""Asynchronous gossip: a worker that has committed averages its value with that of one neighbour."""

import jax
import numpy as np

from distopt.launchers.ray.control.backend import Arrays, Numbers
from distopt.launchers.ray.modes.gossip.backend import Registry
from distopt.launchers.ray.modes.gossip.client import compile_norm
from distopt.launchers.ray.modes.server.backend import ParameterServer
from distopt.launchers.ray.protocol import Assignment
from distopt.launchers.ray.transport.shared_memory import make_zeros
from distopt.rules import Meetings, Params
from distopt.training.schedule.progress import Progress
from distopt.training.server.ledger import MeetingLedger
from distopt.training.server.messages import Applied, Delivery, Misfit


class MeetingServer(Registry, ParameterServer):
    """A parameter server with every worker's value, which is met while its worker computes, and outlives it."""

    server: MeetingLedger
    _values: list[Params]  # from `start` on

    def compile(self) -> None:
        """Compile a meeting, and the norm of its message."""
        assert isinstance(self.rules.peers, Meetings)
        shapes = self.setup.shapes
        self._measure_norm = compile_norm(None, shapes)
        self._meet = jax.jit(self.rules.peers.meet)
        value = make_zeros(shapes.params)
        jax.block_until_ready(self._meet(value, value, make_zeros(shapes.message), np.float32(0)))

    def start(self, center: Params) -> None:
        """Give every worker the initial value."""
        super().start(center)
        self._values = [self.server.center] * self.setup.workers

    def take_commit(self, commit: Delivery) -> Applied | None:
        """Let a worker meet its partner, and reply with its new value. Without a neighbour it stays alone."""
        worker = commit.worker
        if commit.flaw:
            raise Misfit(f"a message of worker {worker} does not fit: {commit.flaw}")
        columns = {**commit.columns, "commit_norm": float(self._measure_norm(commit.message))}
        value_bytes = self._wires.params.payload_bytes
        applied = self.server.deliver(commit._replace(message=None, columns=columns, bytes_up=value_bytes))
        assert applied is not None, "a new commit never waits"
        partner = applied.deliveries[0].partner
        pair = [worker] if partner is None or partner < 0 else [worker, partner]
        weight = np.float32(0.5 if len(pair) > 1 else 0)
        new_values = self._meet(self._values[worker], self._values[pair[-1]], commit.message, weight)
        for member, value in zip(pair, jax.block_until_ready(new_values), strict=False):
            self._values[member] = value
        return applied._replace(replies={worker: self._values[worker]})

    def take_snapshot(self) -> None:
        """Keep the values after a meeting."""
        stacked = jax.tree.map(lambda *leaves: np.stack(leaves), *self._values)
        self.journal.add_snapshot(self.version, stacked)

    def _orphan(self, gone: list[int]) -> None:
        for worker in gone:
            self.members.record_event(worker, "orphaned", has_state=True)
        self.server.lose(gone)

    def _restart_worker(self, worker: int, *, is_replacement: bool) -> Assignment:
        value = jax.tree.map(np.asarray, self._values[worker])
        assignment = self._make_assignment(worker, self.server.applied[worker], value)
        assignment = assignment._replace(progress=self.server.progress)
        has_state = assignment.local_state is not None
        if is_replacement:
            self.members.record_event(worker, "replaced", has_state=has_state)
        else:
            self.members.record_event(worker, "returned", "its server was restored", has_state=has_state)
        return assignment

    def save(self) -> tuple[Arrays, Numbers]:
        """Return the values, and the counts."""
        return self._save_with(dict(enumerate(self._values)))

    def load(self, arrays: Arrays, numbers: Numbers) -> None:
        """Restore what `save` returned."""
        super().load(arrays, numbers)
        steps = self.version * self.setup.spec.limits.window  # a shared budget cuts no window short
        self.server.progress = Progress(self.version, steps, steps, commits=self.version, round_size=1)
        for name, value in arrays["replicas"].items():
            self._values[int(name)] = value

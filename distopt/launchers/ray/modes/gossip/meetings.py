"""Asynchronous gossip: a worker that has committed averages its value with that of one neighbour."""

import jax
import numpy as np

from distopt.launchers.ray.control.backend import Arrays, Numbers
from distopt.launchers.ray.modes.gossip.backend import Registry
from distopt.launchers.ray.modes.gossip.client import compile_norm
from distopt.launchers.ray.modes.server.backend import ParameterServer
from distopt.launchers.ray.protocol import Assignment
from distopt.launchers.ray.transport.shared_memory import make_zeros
from distopt.optimizers.parts.carried import Held, hold_initial
from distopt.rules import Evaluated, Meetings, Message, Params
from distopt.training.schedule.progress import Progress
from distopt.training.server.ledger import MeetingLedger
from distopt.training.server.messages import Applied, Delivery, Misfit
from distopt.trees import tree_bytes


class MeetingServer(Registry, ParameterServer):
    """A parameter server with every worker's value, which is met while its worker computes, and outlives it."""

    server: MeetingLedger
    _values: list[Params]  # from `start` on
    _learnt: Held  # likewise; the learnt state of each worker's last commit

    def compile(self) -> None:
        """Compile a meeting, and the norm of its message."""
        assert isinstance(self.rules.peers, Meetings)
        shapes = self.setup.shapes
        if self.rules.carried:
            shapes = shapes._replace(message=shapes.message.rule)
        self._measure_norm = compile_norm(None, shapes)
        self._meet = jax.jit(self.rules.peers.meet)
        value = make_zeros(shapes.params)
        jax.block_until_ready(self._meet(value, value, make_zeros(shapes.message), np.float32(0)))

    def start(self, center: Params) -> None:
        """Give every worker the initial value."""
        super().start(center)
        self._values = [self.server.center] * self.setup.workers
        self._learnt = jax.tree.map(np.array, hold_initial(self.rules.statistics, self.setup.workers))

    def take_commit(self, commit: Delivery) -> Applied | None:
        """Let a worker meet its partner, and reply with its new value. Without a neighbour it stays alone."""
        worker = commit.worker
        if commit.flaw:
            raise Misfit(f"a message of worker {worker} does not fit: {commit.flaw}")
        message, norm = self._open_message(worker, commit.message)
        columns = {**commit.columns, "commit_norm": norm}
        bytes_up = self._wires.params.payload_bytes + tree_bytes(commit.message) - tree_bytes(message)
        applied = self.server.deliver(commit._replace(message=None, columns=columns, bytes_up=bytes_up))
        assert applied is not None, "a new commit never waits"
        partner = applied.deliveries[0].partner
        pair = [worker] if partner is None or partner < 0 else [worker, partner]
        weight = np.float32(0.5 if len(pair) > 1 else 0)
        new_values = self._meet(self._values[worker], self._values[pair[-1]], message, weight)
        for member, value in zip(pair, jax.block_until_ready(new_values), strict=False):
            self._values[member] = value
        return applied._replace(replies={worker: self._values[worker]})

    def _open_message(self, worker: int, sent: Message) -> tuple[Message, float]:
        """Keep a commit's learnt state; return its rule's message, and a norm that is finite if all of it is."""
        if not self.rules.carried:
            return sent, float(self._measure_norm(sent))
        norm = float(self._measure_norm(sent.rule))
        if not (np.isfinite(norm) and all(np.isfinite(array).all() for array in sent.statistics.values())):
            return sent.rule, np.nan
        self._learnt.heard[worker] = True
        for name, array in sent.statistics.items():
            self._learnt.latest[name][worker] = array
        return sent.rule, norm

    def take_snapshot(self) -> None:
        """Keep the values after a meeting."""
        stacked = jax.tree.map(lambda *leaves: np.stack(leaves), *self._values)
        if carried := self.rules.carried:
            stacked = Evaluated(stacked, jax.tree.map(np.array, carried.of(self._learnt)))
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
        """Return the values, any learnt state, and the counts."""
        arrays, numbers = self._save_with(dict(enumerate(self._values)))
        return arrays | {"learnt": self._learnt if self.rules.carried else None}, numbers

    def describe_arrays(self, numbers: Numbers) -> Arrays:
        """Return the shapes of what `save` returned."""
        return self.save()[0]

    def load(self, arrays: Arrays, numbers: Numbers) -> None:
        """Restore what `save` returned."""
        super().load(arrays, numbers)
        steps = self.version * self.setup.spec.limits.window  # a shared budget cuts no window short
        self.server.progress = Progress(self.version, steps, steps, commits=self.version, round_size=1)
        for name, value in arrays["replicas"].items():
            self._values[int(name)] = value
        if self.rules.carried:
            self._learnt = jax.tree.map(np.array, arrays["learnt"])

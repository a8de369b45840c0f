"""The registry of workers that exchange with neighbours: what rounds and meetings have in common."""

import time
from collections.abc import Iterable, Mapping, Sequence

import jax
import numpy as np

from distopt.launchers.ray.control.backend import Arrays, Backend, Numbers, ServerParts
from distopt.launchers.ray.modes.gossip.protocol import RegistryApi
from distopt.launchers.ray.protocol import NO_COMMIT, Assignment, SenderId, ServerSetup, StepRange
from distopt.launchers.ray.remote import serves
from distopt.rules import DistributedOptimizer, Params
from distopt.rules.windows import count
from distopt.runs.stops import Cause, Stop
from distopt.training.building import peered
from distopt.training.evaluation.replicas import merged
from distopt.training.server.ledger import Ledger, ledger
from distopt.training.server.messages import Applied


class Registry(Backend):
    """Counts commits with a `Ledger`, and keeps the graph of the workers that are left."""

    server: Ledger

    def __init__(self, parts: ServerParts) -> None:
        super().__init__(parts)
        self._faults = parts.setup.spec.execution.faults
        self._assignments: dict[tuple[int, int], Assignment] = {}  # by worker and incarnation
        self._unreplaced: set[int] = set()  # lost workers without a new process yet

    @classmethod
    def make_server(cls, setup: ServerSetup, rules: DistributedOptimizer) -> Ledger:
        """Return the ledger."""
        peering = peered(setup.spec, rules, setup.workers)
        assert peering, "else there is a server"
        center = jax.tree.map(lambda leaf: np.zeros(leaf.shape, leaf.dtype), setup.shapes.params)
        return ledger(rules, center, peering, cls._count_commits(setup))

    @classmethod
    def _count_commits(cls, setup: ServerSetup) -> list[int]:
        """Return the number of each worker's last commit."""
        window = setup.spec.limits.window
        return [count(None, window, 1.0, int(steps)) for steps in setup.step_limits]

    @property
    def _is_aborted(self) -> bool:
        """Whether training has ended wherever each worker was."""
        return self.ending.has_ended

    def publish(self, applied: Applied, began: float) -> None:
        """Publish an effect, and those that follow from it."""
        super().publish(applied, began)
        self._advance_ledger()

    def _advance_ledger(self) -> None:
        began = time.perf_counter()
        if not self._is_aborted and (applied := self.server.advance()) is not None:
            self.publish(applied, began)

    @serves(RegistryApi.fetch_mean_replica)
    def fetch_mean_replica(self, index: int) -> Params:
        """Return the mean of the replicas in a snapshot."""
        return jax.tree.map(np.asarray, merged(self.rules, self.journal.snapshots.peek(index)))

    def _is_done(self, worker: int) -> bool:
        return self.server.applied[worker] >= self.server.ends[worker]

    def find_final_stop(self) -> Stop | None:
        """Return None: training is over when all workers have stopped."""
        return None

    def continue_without(self, workers: Sequence[int], newly_lost: Sequence[int]) -> bool:
        """Let the others go on without lost workers that nobody replaces; return whether they leave work undone."""
        leave_work = not self.ending.has_ended and not all(map(self._is_done, workers))
        self._unreplaced.update(newly_lost)
        may_return = not (self._faults.continues_without_workers or self.ending.has_ended)  # also from a checkpoint
        if not (may_return or self._is_aborted):
            self._remove_from_graph(newly_lost)
        self._advance_ledger()
        return leave_work

    def _remove_from_graph(self, lost: Iterable[int]) -> None:
        """Let the others go on without lost workers, or end training if they no longer reach each other."""
        gone = [worker for worker in lost if not self._is_done(worker) and worker not in self.server.gone]
        if not gone:
            return
        self._orphan(gone)
        remaining = sorted(self.server.active)
        graph = self.server.peering.topology
        if self._faults.continues_without_workers and remaining and not graph.connected(remaining):
            names = f"worker {gone[0]}" if len(gone) == 1 else f"workers {', '.join(map(str, gone))}"
            reason = f"{names} left: without it topology={graph.name} is disconnected"
            self.request_stop(Stop(Cause.FAILURE, f"{reason}; launcher.on_worker_loss=replace keeps it connected"))

    def _orphan(self, gone: list[int]) -> None:
        """Note that some workers are lost for good."""
        raise NotImplementedError

    async def next_assignment(self, sender: SenderId, worker: int, sequence: int) -> Assignment | None:
        """Return where a worker continues in a new process; None: it stops. Nobody inherits steps in gossip."""
        if self.ending.has_ended or sequence != NO_COMMIT or not self.members.accepts(sender, worker):
            return None
        if worker in self.server.gone or self._is_done(worker):
            return None
        process = worker, sender.incarnation
        if process not in self._assignments:
            self._assignments[process] = self._restart_worker(worker, is_replacement=sender.incarnation > 0)
            self._unreplaced.discard(worker)
        return self._assignments[process]

    def _restart_worker(self, worker: int, *, is_replacement: bool) -> Assignment:
        """Return the assignment of a worker that was replaced or restored, and record the event."""
        raise NotImplementedError

    def _make_assignment(self, worker: int, sequence: int, center: Params | None = None) -> Assignment:
        """Return the rest of a worker's budget after one of its commits, with its state there."""
        limit = int(self.setup.step_limits[worker])
        first_step = min(sequence * self.setup.spec.limits.window, limit)
        local_state = self.local_states.get(worker, sequence) if self.server.applied[worker] else None
        return Assignment(sequence, StepRange(worker, first_step, limit), center, local_state)

    def _save_with(self, replicas: Mapping[int, Params], vanished: Iterable[int] = ()) -> tuple[Arrays, Numbers]:
        """Return what `save` does, given the parameters that no worker's state holds."""
        named = {str(worker): params for worker, params in replicas.items()}
        numbers = {"server": self.server.save()[1], "replicas": [*named], "vanished": sorted(vanished)}
        return {"replicas": named}, numbers

    def load(self, arrays: Arrays, numbers: Numbers) -> None:
        """Restore the counts."""
        self.server.load({}, numbers["server"])

    def restart_workers(self) -> None:
        """Leave it to `next_assignment` where workers continue."""

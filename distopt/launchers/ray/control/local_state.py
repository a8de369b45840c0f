"""The local state of a worker at its last commit: it outlives the process, so the worker can start from it again.

A copy with every commit takes time. It is made if the user's settings need it, or if the state is small and on no
GPU. Otherwise workers make copies only while the driver asks for them, shortly before an automatic checkpoint.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import jax
import numpy as np

from distopt.launchers.ray.protocol import StateShapes
from distopt.launchers.ray.transport.shared_memory import Wire
from distopt.rules import Rounds
from distopt.system.files import scratch
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import family, shared
from distopt.training.worker.state import LocalState, WorkerState
from distopt.trees import tree_bytes

SMALL_BYTES = 2**21  # of a state whose copy takes less time than the calls of an exchange


def is_always_needed(experiment: Experiment) -> bool:
    """Return whether the user's settings need the state at every commit.

    Where workers exchange with neighbours nobody takes over what a lost one has left to do.
    """
    faults = experiment.spec.execution.faults
    is_unused = faults.on_worker_loss == "fail" or (faults.continues_without_workers and experiment.method.peering)
    return experiment.spec.limits.checkpoints.is_asked or not is_unused


def is_cheap(experiment: Experiment) -> bool:
    """Return whether a run has checkpoints, and states that are small enough to be copied unasked, and on the host."""
    if experiment.spec.execution.actors.gpus_per_actor and not experiment.problem.model.backend.observed:
        return False
    size = tree_bytes(checkpoint_layout(experiment))
    is_small = size <= SMALL_BYTES and 2 * experiment.workers * size <= scratch.IN_MEMORY
    return is_small and experiment.spec.limits.checkpoints.is_on


def layout(experiment: Experiment) -> StateShapes:
    """Return the shapes of what the user's settings need of a worker at every commit; () if nothing."""
    return checkpoint_layout(experiment) if is_always_needed(experiment) else ()


def slot_layout(experiment: Experiment) -> StateShapes:
    """Return the shapes of the state that a server's slots have room for; () if workers hold their own."""
    return checkpoint_layout(experiment) if is_cheap(experiment) else layout(experiment)


def checkpoint_layout(experiment: Experiment) -> StateShapes:
    """Return the shapes of what a worker continues with; () if no worker ever would.

    Of one that exchanges with neighbours in rounds the parameters are kept as well, as before its last window.
    """
    limits = experiment.spec.limits
    if not (limits.checkpoints.is_on or limits.resumed or is_always_needed(experiment)):
        return ()

    def initial() -> LocalState | WorkerState:
        params, model = experiment.problem.model.init(jax.random.key(0))
        kept = LocalState(experiment.method.local.init(params), model, experiment.method.optimizer.worker.init(params))
        return WorkerState(params, *kept) if isinstance(experiment.method.optimizer.peers, Rounds) else kept

    return shared(experiment, "kept of a worker", lambda: jax.eval_shape(initial), on=family(experiment))


class LocalStates:
    """Local states of workers at their last commits, as flat buffers.

    Two are kept of each worker, because its last commit may never be applied.
    """

    def __init__(self, like: StateShapes, workers: int) -> None:
        self._like = like
        self._wire = Wire(like)
        self._held: list[dict[int, np.ndarray]] = [{} for _ in range(workers)]

    @property
    def has_more_than_optimizer(self) -> bool:
        """Whether a state holds anything besides that of the inner optimizer."""
        return isinstance(self._like, LocalState) and bool(jax.tree.leaves((self._like.model, self._like.rule)))

    def lacks(self, worker: int, sequence: int) -> bool:
        """Return whether a worker had a state at its commit number `sequence` that was not kept."""
        return bool(self._wire.payload_bytes and sequence) and sequence not in self._held[worker]

    def put(self, worker: int, sequence: int, buffer: np.ndarray) -> None:
        """Keep what came with a worker's commit number `sequence`."""
        if not buffer.flags.writeable:  # it came over Ray, whose object store has little room
            buffer = scratch.Scratch().add(buffer)
        held = self._held[worker] | {sequence: buffer}
        self._held[worker] = {number: held[number] for number in sorted(held)[-2:]}

    def drop(self, worker: int) -> None:
        """Drop what is kept of a worker that starts over with fresh local state."""
        self._held[worker] = {}

    def get(self, worker: int, sequence: int) -> np.ndarray | None:
        """Return what came with a worker's commit number `sequence`, if it was kept."""
        return self._held[worker].get(sequence) if self._wire.payload_bytes else None

    def save(self, applied: Sequence[int]) -> dict[str, LocalState]:
        """Return by worker, as trees, what came with the commits whose sequence numbers are `applied`."""
        found = {str(worker): self.get(worker, sequence) for worker, sequence in enumerate(applied)}
        return {worker: self._wire.read(buffer) for worker, buffer in found.items() if buffer is not None}

    def like(self, workers: Sequence[str]) -> dict[str, Any]:
        """Return the shapes of what `save` returned."""
        return dict.fromkeys(workers, self._like)

    def load(self, kept: Mapping[str, LocalState], applied: Sequence[int]) -> None:
        """Restore what `save` returned."""
        storage = scratch.Scratch()
        for worker, tree in kept.items():
            buffer = storage.empty((self._wire.buffer_bytes,))
            self._wire.write(tree, buffer)
            self.put(int(worker), applied[int(worker)], buffer)

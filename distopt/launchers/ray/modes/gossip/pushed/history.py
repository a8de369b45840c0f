"""The results of an actor's recent rounds, for which the registry may still ask."""

import threading
from collections.abc import Sequence

import jax
import numpy as np

from distopt.launchers.ray.control.client import Ended
from distopt.launchers.ray.transport.shared_memory import Wire
from distopt.rules import Params
from distopt.system.files.scratch import Scratch
from distopt.training.worker.state import WorkerState

LEAD_BYTES = 2**25  # of replicas that a worker keeps, unless it needs more to hide the latency
LONGEST_LEAD = 64


def choose_lead(replica_bytes: int, lag: int) -> int:
    """Return by how many rounds a worker may be ahead of the last one that it knows to be complete.

    That news takes two latencies, and in each of them up to 1 + `lag` rounds pass. Two more rounds allow for jitter.
    """
    return max(2 * (1 + lag) + 2, min(LEAD_BYTES // replica_bytes, LONGEST_LEAD))


class History:
    """Keeps each worker's results from the last complete round on, in the host's memory.

    Args:
        workers: of this actor.
        state_wire: the layout of a worker's state in a checkpoint, which is empty without checkpoints.
        lead: see `choose_lead`.
    """

    def __init__(self, workers: Sequence[int], state_wire: Wire, lead: int) -> None:
        self.workers = workers
        self._state_wire = state_wire
        self._lead = lead
        self._replicas: dict[int, dict[int, Params]] = {worker: {} for worker in workers}  # by worker and round
        self._states: dict[int, np.ndarray] = {}
        self._complete = 0
        self._is_closed = False
        self._changed = threading.Condition()

    def reserve_states(self) -> None:
        """Make the buffers for the workers' whole states, unless they are there; raises NoRoom."""
        if not self._states:
            scratch = Scratch()
            shape = self._lead + 1, self._state_wire.buffer_bytes
            self._states = {worker: scratch.empty(shape) for worker in self.workers}

    def add(self, worker: int, round_number: int, replica: Params, state: WorkerState | None) -> None:
        """Keep a worker's replica and any whole state, once it is within the lead; raises Ended after `close`."""
        replica = jax.device_get(replica)
        with self._changed:
            self._changed.wait_for(lambda: self._is_closed or round_number <= self._complete + self._lead)
            if self._is_closed:
                raise Ended
            self._replicas[worker][round_number] = replica
        if state is not None and self._state_wire.payload_bytes:
            self._state_wire.write(state, self.get_state(worker, round_number))

    def get_replica(self, worker: int, round_number: int) -> Params:
        """Return a worker's replica after a round."""
        return self._replicas[worker][round_number]

    def get_state(self, worker: int, round_number: int) -> np.ndarray:
        """Return the buffer of a worker's state after a round."""
        return self._states[worker][round_number % (self._lead + 1)]

    def advance(self, complete: int) -> None:
        """Drop the results before a complete round, except for each worker's latest one."""
        with self._changed:
            self._complete = complete
            for replicas in self._replicas.values():
                for number in [number for number in sorted(replicas)[:-1] if number < complete]:
                    del replicas[number]
            self._changed.notify_all()

    def close(self) -> None:
        """Take no further results."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

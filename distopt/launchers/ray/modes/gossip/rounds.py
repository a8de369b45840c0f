"""Synchronous gossip: in each round a worker waits for the messages of its neighbours."""

from collections.abc import Mapping, Sequence
from typing import Any, cast

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.control.membership import Start
from distopt.launchers.ray.modes.gossip.backend import Permit, Registry
from distopt.launchers.ray.modes.gossip.peers import outlives, whereabouts
from distopt.records import Checkpoint
from distopt.rules import Params
from distopt.runs.stops import Cause, Stop
from distopt.training.server.ledger import Turn
from distopt.training.server.messages import Delivery
from distopt.training.worker.state import WorkerState


class Rounds(Registry):
    """Workers keep their parameters, and hand them in after the rounds that are evaluated."""

    def _windows(self) -> list[int]:
        updates = self.stop_policy.max_updates
        return [each if updates is None else min(each, updates) for each in super()._windows()]

    def start(self, center: Params) -> None:
        """Take the initial parameters."""
        super().start(center)
        self._replicas: list[dict[int, Params]] = [{0: center} for _ in range(self.control.workers)]  # by round
        self._due: dict[int, tuple[float, int]] = {}  # rounds to be evaluated: their time and samples
        self._stopping: Stop | None = None  # how training ends, once all have got to one round
        self._vanished: set[int] = set()  # those that left before they handed in what they had after their last commit
        self._resumed: dict[int, Start] = {}  # by worker, where it is at the checkpoint that was restored

    def _permit(self, worker: int, turn: Turn) -> Permit:
        control = self.control
        where = whereabouts(self._homes, worker, turn.workers, outlive=outlives(control.config, self._ledger.peering))
        evaluated = control.cadence.due(turn.sequence, control.clock())
        return Permit(turn.sequence >= self._ledger.ends[worker], turn, where, evaluated)

    @property
    def _broken_off(self) -> bool:
        ended = self.control.ended
        return ended is not None and ended.cause is Cause.DIVERGENCE

    def hand_in(self, worker: int, number: int, payload: np.ndarray) -> None:
        """Take a worker's parameters after a round."""
        if number not in self._replicas[worker]:
            self._replicas[worker][number] = self._whole.read(np.array(payload))
        self._look()
        if self._has_last(worker):
            self._ledger.done.add(worker)
            self.published()

    def _has_last(self, worker: int) -> bool:
        """Return whether a worker is done, and its last parameters are here."""
        return super()._has_last(worker) and self._ledger.ends[worker] in self._replicas[worker]

    def _look(self) -> None:
        """Keep the replicas of rounds that all workers have handed in theirs of."""
        for number in sorted(self._due):
            found = [self._replica(k, number) for k in range(self.control.workers) if not self._missing(k, number)]
            if not found or any(replica is None for replica in found):
                return
            stacked = jax.tree.map(lambda *leaves: jnp.stack(leaves), *found)
            self.control.snapshots.add(number, *self._due.pop(number), stacked)
            for held in self._replicas:
                for old in [known for known in held if known < number and known != max(held)]:
                    del held[old]

    def _missing(self, worker: int, number: int) -> bool:
        """Return whether a lost worker has no parameters to evaluate after a round."""
        gone = self._ledger.gone.get(worker)
        return gone is not None and (number > gone.last or (number == gone.last and worker in self._vanished))

    def _replica(self, worker: int, number: int) -> Params | None:
        """Return a worker's parameters after a round, or after its last one; None: they are not there yet."""
        return self._replicas[worker].get(min(number, self._ledger.ends[worker]))

    def snapshot(self) -> None:
        """Keep the replicas after the present round, once all are there."""
        self._due[self.version] = self.control.time_s, self.control.samples
        self._look()

    def over(self) -> Stop | None:
        """Return how training ends, once every worker has done what it may do."""
        return None if self.server.active else self._stopping

    def wind_down(self, ending: Stop) -> None:
        """End training after the round that the furthest worker is in, so that all get there."""
        if self.control.ended is None:
            first, self._stopping = self._stopping is None, self._stopping or ending
            if ending.cause is Cause.FAILURE:  # nobody comes back
                self._part_with(self._away)
            if first:
                self._ledger.stop_after()
            self.published()
            self.control.end_if_over()

    def _orphan(self, gone: list[int]) -> None:
        for worker in gone:
            last = self.server.applied[worker]  # it may be ahead of the others
            if last not in self._replicas[worker]:
                self._vanished.add(worker)
            self.control.members.note(worker, "orphaned", update=last, kept=worker not in self._vanished)
        self.server.lose(gone)
        self._look()

    def _start_again(self, worker: int, *, replaced: bool) -> Start:
        counted = self.server.applied[worker]
        if (start := self._resumed.get(worker)) is None or start.sequence != counted:
            # The last round's window is taken again: its message is the same.
            start = self._at(worker, max(0, counted - 1), None, self._kept(worker))
        if replaced:  # a restored worker is exactly where it was
            self.control.members.note(worker, "replaced", kept=start.kept is not None)
        return start

    async def quiesce(self) -> Sequence[Checkpoint]:
        """Let all workers reach the furthest round, and send where they are after it."""
        self._cut, control = max(self.server.applied), self.control
        control.checkpoints.pause()

        def reached(worker: int) -> bool:
            if self._ledger.ends[worker] > self._cut:
                return control.local_states.get(worker, self._cut + 1) is not None
            return worker in self._ledger.gone or self._has_last(worker)

        await control.checkpoints.until(lambda: all(map(reached, range(control.workers))))
        return ()

    def holds(self, head: Delivery) -> bool:
        """Return whether a commit is of a later round."""
        return head.sequence > self._cut

    def kept_with(self) -> Sequence[int]:
        """Return the commits that brought the workers' states: each comes with the next one."""
        return [applied + 1 for applied in self.server.applied]

    def save(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the parameters of the workers that are done, and the counts."""
        done = filter(self._has_last, range(self.control.workers))
        return self._saved({k: self._replicas[k][self._ledger.ends[k]] for k in done}, self._vanished)

    def load(self, arrays: Mapping[str, Any], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        super().load(arrays, numbers)
        self._vanished = set(numbers["vanished"])
        for worker, params in ((int(name), params) for name, params in arrays["replicas"].items()):
            self._replicas[worker] = {self._ledger.ends[worker]: params}
            self._ledger.done.add(worker)

    def restart(self) -> None:
        """Let workers continue from their saved positions."""
        states, number = self.control.local_states, self.version
        for name, position in states.save(self.kept_with()).items():
            worker, saved = int(name), cast(WorkerState, position)
            self._replicas[worker] = {number: saved.params}
            self._resumed[worker] = self._at(worker, number, None, states.get(worker, number + 1))

"""Asynchronous gossip: a worker that has committed averages its value with that of one neighbour."""

import time
from collections.abc import Mapping, Sequence
from typing import Any

import jax
import jax.numpy as jnp

from distopt.launchers.ray.control.membership import Start
from distopt.launchers.ray.modes.gossip.backend import Permit, Registry
from distopt.launchers.ray.transport.shared_memory import DOWN
from distopt.records import Checkpoint
from distopt.rules import Params
from distopt.training.server.ledger import Turn
from distopt.training.server.messages import Delivery


class Meetings(Registry):
    """Every worker's value lies in shared memory, so that it is met while it computes, and outlives its process."""

    def start(self, center: Params) -> None:
        """Give every worker the initial value."""
        super().start(center)
        for worker in range(self.control.workers):
            self._whole.write(center, self._slots.get(DOWN, worker, 0))

    def _permit(self, worker: int, turn: Turn) -> Permit:
        return Permit(stop=False, turn=turn)

    def met(self, worker: int, sequence: int, incarnation: int, epoch: int) -> Permit:
        """Note that the meeting after a worker's commit is over: both values are written."""
        control = self.control
        if control.ended is not None or control.members.refused(worker, incarnation, epoch):
            return Permit(stop=True)
        control.read()
        began = time.perf_counter()
        if (applied := self._ledger.met(worker, sequence)) is not None:
            control.publish(applied, began)
        return Permit(control.ended is not None or self.server.applied[worker] >= self._ledger.ends[worker])

    def _values(self) -> list[Params]:
        return [self._value(worker) for worker in range(self.control.workers)]

    def _value(self, worker: int) -> Params:
        return self._whole.read(self.message(worker, self._ledger.places[worker]))

    def snapshot(self) -> None:
        """Keep the values after a meeting."""
        self.control.keep(jax.tree.map(lambda *leaves: jnp.stack(leaves), *self._values()))

    def _orphan(self, gone: list[int]) -> None:
        for worker in gone:
            self.control.members.note(worker, "orphaned", kept=True)
        self.server.lose(gone)

    def _start_again(self, worker: int, *, replaced: bool) -> Start:
        start = self._at(worker, self.server.applied[worker], self._value(worker), self._kept(worker))
        kind, reason = ("replaced", "") if replaced else ("returned", "its server was restored")
        self.control.members.note(worker, kind, reason, kept=start.kept is not None)
        return start

    async def quiesce(self) -> Sequence[Checkpoint]:
        """Let the meetings under way end."""
        self.control.checkpoints.pause()
        await self.control.checkpoints.until(lambda: not any(map(self._ledger.under_way, range(self.control.workers))))
        return ()

    def holds(self, head: Delivery) -> bool:
        """Return whether a commit is of a meeting that is not under way."""
        return not self._ledger.under_way(head.worker)

    def save(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the values, and the counts."""
        return self._saved(dict(enumerate(self._values())), ())

    def load(self, arrays: Mapping[str, Any], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        super().load(arrays, numbers)
        for name, params in arrays["replicas"].items():
            self._whole.write(params, self._slots.get(DOWN, int(name), 0))

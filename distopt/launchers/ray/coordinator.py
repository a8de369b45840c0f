"""The coordinator of workers that add up their commits among themselves. No message passes through it.

All workers enter an update together, or none does. So each of them first tells the coordinator of its commit, and is
answered once the update is complete. An update counts, and its rows are told, once a worker has made it.
"""

import asyncio
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.launchers.ray.local_state import Keepsakes
from distopt.launchers.ray.server_actor import Ack, ParameterServer
from distopt.launchers.ray.shared_memory import Slots
from distopt.records import Checkpoint, Row
from distopt.rules import Evaluated, Params, ServerRule, Update
from distopt.training.cadence import Cadence
from distopt.training.messages import Applied, Delivery
from distopt.training.server import Server
from distopt.training.shapes import Shapes
from distopt.training.update import Folded


class Due(NamedTuple):
    """An update that all workers now make together."""

    update: int
    workers: tuple[int, ...]  # whose commits it takes, ordered
    steps: tuple[int, ...]  # of their windows
    evaluated: bool = False


class Made(NamedTuple):
    """The last update that a worker has made."""

    update: int
    metrics: dict[str, float]  # of the rule


def _count(center: Params, state: Any, norms: list[float], *whence: Any) -> Folded:
    """Return an update that changes nothing, of commits of which only the norms are known."""
    told: Any = np.array(norms)
    return Folded(Update(center, state), told)


class Coordinator(ParameterServer):
    """What the parameter server is to other workers, without a rule: it counts commits, and keeps what is evaluated."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._found = asyncio.Event()
        self._due = Due(0, (), ())
        self._made = 0  # the last one that a worker has made
        self._reached: dict[int, tuple[float, int]] = {}  # by update: seconds on the clock, and samples

    async def meet(self, address: str | None) -> tuple[str, int]:
        """Return where the workers' processes meet, once the first of them has said so, and how many there are."""
        if address is not None:
            self._meeting = address
            self._found.set()
        await self._found.wait()
        return self._meeting, self._workers

    def prepare(self, layout: Shapes, kept: Any = ()) -> str:
        """Make a server that only counts; return the path of slots that hold nothing."""
        rule = ServerRule(lambda *_: (), lambda *_: Update((), ()))
        counting = self._optimizer._replace(server=rule, result=None, carried=None, average=None)
        self._server = Server(counting, (), self._workers, _count)
        self._keepsakes = Keepsakes((), self._workers)
        self._path = Slots.create(self._workers, 0, 0)
        self._slots = Slots(self._path, self._workers, 0, 0)
        return self._path

    def door(self) -> None:
        """Return no address: no message comes here."""

    def start(self, center: Params, cadence: Cadence, saved: Checkpoint | None = None) -> None:
        """Take the initial center, and start the clock."""
        assert saved is None, "refused before training"
        state = self._optimizer.server.init(center, self._workers)
        super().start(self._optimizer.evaluated(center, state), cadence)

    async def exchange(self, head: Delivery, made: Any, kept: Any = None) -> Ack:
        """Take what a worker tells of its commit, wait for the others, and return the update that all now make.

        Args:
            head: what the worker says about its window; the message is the norm of its commit.
            made: the last update that it has made, a `Made`.
            kept: nothing.
        """
        self._exchanges += 1
        if self._members.refused(head.worker, head.incarnation, head.epoch):
            return Ack(stop=True)
        self._note(made)
        if self._ended is None and head.sequence > self._server.applied[head.worker]:
            await self._deliver(head)
        return self._next(made)

    async def attend(self, worker: int, made: Made, incarnation: int, epoch: int) -> Ack:
        """Return the next update to a worker that is done, and takes part without a commit; none if there is none."""
        if self._members.refused(worker, incarnation, epoch):
            return Ack(stop=True)
        self._note(made)
        while self._ended is None and self._due.update == made.update:
            await asyncio.shield(self._waiting.setdefault(worker, asyncio.get_running_loop().create_future()))
        return self._next(made)

    def _next(self, made: Made) -> Ack:
        """Return the update after the last one that a worker has made, if all may enter it."""
        failed = self._ended is not None and self._ended[0] == "failed"
        due = self._due.update > made.update and not failed
        return Ack(self._ended is not None, turn=self._due if due else None)

    def _note(self, made: Made) -> None:
        """Let an update count that a worker has made."""
        if made.update > self._made:
            self._made = made.update
            for row in self._rows[-self._workers :]:
                row.update(made.metrics if row["update"] == made.update else {})

    def _reply(self, applied: Applied) -> None:
        """Do nothing: an update that all may enter is the reply."""

    def _answer(self, applied: Applied, began: float) -> None:
        """Let all workers make an update, unless a commit is not finite."""
        super()._answer(applied, began)
        self._read()
        if self._ended is None or self._ended[0] != "diverged":
            commits = applied.deliveries
            who, steps = tuple(d.worker for d in commits), tuple(d.steps for d in commits)
            self._due = Due(applied.version, who, steps, self._cadence.due(applied.version, self._updated))
            last = {k: reached for k, reached in self._reached.items() if k == applied.version - 1}
            self._reached = {**last, applied.version: (self._updated, self._samples)}

    def _end_if_over(self) -> None:
        """End training once every budget is used up."""
        if not self._server.active:
            self.end("done", None)

    def _keep(self, version: int) -> None:
        """Do nothing: a worker hands in what is to be evaluated of an update."""

    def lacks(self, update: int) -> bool:
        """Return whether nobody has handed in what is kept of an update, or of a later one."""
        return update > self._snapshots.last

    def hand_in(self, update: int, center: Params | Evaluated) -> None:
        """Take what is evaluated and kept of an update."""
        if self.lacks(update):
            own = jax.tree.map(np.array, center)  # not a view of Ray's store, which has little room
            self._snapshots.add(update, *self._reached[update], own)

    def break_off(self, update: int, reason: str) -> None:
        """End training because a worker could not make an update with the others."""
        self._end("failed", None)
        self._ended = "failed", f"update {update}: all-reduce failed: {reason}"

    def lose(self, workers: list[int], incarnation: int, reason: str) -> bool:
        """Give up lost workers; return whether the others needed them."""
        super().lose(workers, incarnation, reason)
        broken = self._ended is None or self._ended[0] == "failed"  # others may have noticed the loss before
        return broken or self._made < self._due.update

    def news(self, seen: int, events: int) -> tuple[list[Row], list[Row], int, tuple[str, str | None] | None]:
        """Return what is new, without the rows of an update that no worker has made yet."""
        rows, happened, snapshots, ended = super().news(seen, events)
        return [row for row in rows if row["update"] <= self._made], happened, snapshots, ended

    def close(self) -> int:
        """Return the number of snapshots: the last center was handed in."""
        return len(self._snapshots)

"""Several parameter servers, each with a contiguous part of the parameters.

A worker sends each of them its part of a commit. The first one is what a single server is to the driver: it decides
which commits count, in which order, and when training ends. The others apply the same commits:

| `launcher.consistency` | order | a worker's reply |
|---|---|---|
| `snapshot` | that of the first server | all parts after the same commits, bit by bit as from one server |
| `per_shard` | as their parts arrive | each part after the commits that its server has applied by then |

Source: Dean et al., "Large Scale Distributed Deep Networks", NIPS 2012, whose shards run independently of each other.
"""

import asyncio
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import numpy as np

from distopt.launchers.ray.link import Link
from distopt.launchers.ray.order import Order
from distopt.launchers.ray.server_actor import Ack, ParameterServer
from distopt.records import Checkpoint
from distopt.rules import Params
from distopt.training.cadence import Cadence
from distopt.training.messages import Applied, Delivery
from distopt.training.parts import cut, divide, part_of
from distopt.training.shapes import Shapes

AT_ONCE = 64  # calls of other servers under way; one on the same node takes a fraction of a millisecond
ENDLESS = {"updates": None, "seconds": None}  # what only the first server looks at


class Shard(ParameterServer):
    """What all servers of several have in common: a part of the parameters.

    Args:
        index: which part.
        count: of how many.
        others: as of one server.
    """

    def __init__(self, index: int, count: int, *others: Any) -> None:
        super().__init__(*others)
        self._index, self._count = index, count

    def prepare(self, layout: Shapes, kept: Any = ()) -> str:
        """Compile the update of this part and reserve its slots; return their path."""
        self._part = divide(layout.params, self._count)[self._index]
        return super().prepare(part_of(layout, self._part), kept)

    def start(self, center: Params, cadence: Cadence, saved: Checkpoint | None = None) -> None:
        """Take this part of the initial center, and start the clock."""
        super().start(cut(center, self._part), cadence, saved)

    def updates(self) -> list[int]:
        """Return the updates of which there are snapshots."""
        return self._snapshots.updates

    def _measure(self, applied: Applied) -> Applied:
        """Return an update with the norms of whole commits, which their workers tell: all servers see the same."""
        measured = super()._measure(applied)
        norms = np.array([d.columns["commit_norm"] for d in applied.deliveries])
        return measured._replace(measured={**measured.measured, "commit_norm": norms})


class FirstShard(Shard):
    """The server that decides for all of them."""

    def meet(self, others: Sequence[Any]) -> None:
        """Take the actors of the other servers."""
        self._others, self._taken = [Link(other) for other in others], 0
        for link in self._others:
            link.open()
        self._pool = ThreadPoolExecutor(AT_ONCE, thread_name_prefix="telling")
        self._calls: set[asyncio.Future[Any]] = set()  # under way

    def lose(self, workers: list[int], incarnation: int, reason: str) -> bool:
        """Give up lost workers; return whether the run fails: other servers may lack a part of their last commit."""
        super().lose(workers, incarnation, reason)
        return self._ended is None

    def _take(self, head: Delivery) -> None:
        self._taken += 1
        self._cadence.due(self._server.version + 1, self._clock())  # decided now: others may make the update first
        evaluated = self._cadence.latest(self._workers + 1)  # calls overtake each other, by one per worker at most
        self._tell("tell", self._taken, head.worker, head.sequence, evaluated)

    def _tell(self, method: str, *arguments: Any) -> None:
        """Call a method of all other servers until it has arrived; training goes on meanwhile."""
        for other in self._others:
            call = asyncio.get_running_loop().run_in_executor(self._pool, other, method, *arguments)
            self._calls.add(call)
            call.add_done_callback(self._told)

    def _told(self, call: asyncio.Future[Any]) -> None:
        """End training if another server is gone: it would miss commits."""
        self._calls.discard(call)
        if not call.cancelled() and (error := call.exception()):
            self._end("failed", f"a server is gone: {type(error).__name__}")

    def _end(self, status: str, reason: str | None) -> None:
        first = self._ended is None
        super()._end(status, reason)
        if first:
            last = self._taken if status in ("done", "stopped", "interrupted") else None
            self._tell("finish_after", last, status, reason)


class FurtherShard(Shard):
    """A server that applies what the first one has taken."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._stop = ENDLESS
        self._order = Order(strict=self._config["launcher"]["consistency"] == "snapshot")

    def start(self, center: Params, cadence: Cadence, saved: Checkpoint | None = None) -> None:
        """Start without a cadence of its own."""
        super().start(center, Cadence(None), saved)

    async def tell(self, number: int, worker: int, sequence: int, evaluated: Sequence[int]) -> None:
        """Note the number of a commit in the order of the first server, and which updates that one evaluates."""
        self._cadence.mark(evaluated)
        await self._order.tell(number, worker, sequence)

    async def finish_after(self, last: int | None, status: str, reason: str | None) -> None:
        """End training after a commit of the first server's order; None: at once."""
        self._how = status, reason
        await self._order.end(last)
        self._end_if_over()

    async def exchange(self, head: Delivery, payload: np.ndarray | None, kept: np.ndarray | None = None) -> Ack:
        """Take this part of a commit once it is its turn, and answer with this part of the reply."""
        fresh = head.sequence > self._server.applied[head.worker] and not self._server.waits(head.worker)
        if fresh and not await self._order.turn(head.worker, head.sequence):
            return Ack(stop=True)
        return await super().exchange(head, payload, kept)

    def _end_if_over(self) -> None:
        super()._end_if_over()
        if self._order.complete and self._ended is None:
            self._end(*self._how)

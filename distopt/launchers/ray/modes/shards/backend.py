"""The servers of shards. The leader decides which commits count, in which order, and when training ends.

| `launcher.consistency` | order at a follower | a worker's reply |
|---|---|---|
| `snapshot` | the leader's | all shards after the same commits, bit by bit as from one server |
| `per_shard` | as their parts arrive | each shard after the commits that its server has applied by then |

Source: Dean et al., "Large Scale Distributed Deep Networks", NIPS 2012, whose shards run independently of each other.
"""

import asyncio
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import numpy as np

from distopt.launchers.ray.control.controller import Controller
from distopt.launchers.ray.control.local_state import LocalStates
from distopt.launchers.ray.modes.server.backend import Ack, ParameterServer
from distopt.launchers.ray.modes.shards.order import Order
from distopt.launchers.ray.transport.link import Link, ask
from distopt.launchers.ray.transport.shared_memory import Files
from distopt.records import Checkpoint
from distopt.rules import Params, modes
from distopt.runs.stops import Cause, Stop
from distopt.training.evaluation.stopping import StopPolicy
from distopt.training.plan.cadence import Cadence
from distopt.training.plan.shapes import Shapes
from distopt.training.server.messages import Applied, Delivery
from distopt.training.server.parts import cut, divide, part_of

AT_ONCE = 64  # calls of followers under way; one on the same node takes a fraction of a millisecond
GRACE = -1  # in place of a worker in the order: the grace time of an update has ended


class Shard(ParameterServer):
    """A parameter server for the shard with an index."""

    def __init__(self, index: int, control: Controller) -> None:
        super().__init__(control)
        self._index = index

    def prepare(self, layout: Shapes, kept: Any) -> Files:
        """Compile the update of this shard and reserve its slots; return their path."""
        self._part = divide(layout.params, modes.servers(self.control.config))[self._index]
        return super().prepare(part_of(layout, self._part), kept)

    def start(self, center: Params) -> None:
        """Take this shard of the initial center."""
        super().start(cut(center, self._part))

    def reply(self, applied: Applied) -> Applied:
        """Reply, and record the norms of whole commits, which their workers send: all shards see the same."""
        recorded = super().reply(applied)
        norms = np.array([d.columns["commit_norm"] for d in applied.deliveries])
        return recorded._replace(measured={**recorded.measured, "commit_norm": norms})


class LeaderShard(Shard):
    """The server that decides for all of them."""

    def meet(self, servers: Sequence[Any]) -> None:
        """Take the actors of all shards."""
        self._actors = servers[1:]
        callers = min(AT_ONCE, self.control.workers)
        self._followers, self._taken = [Link(other).open(callers) for other in servers[1:]], 0
        self._pool = ThreadPoolExecutor(AT_ONCE, thread_name_prefix="telling")
        self._calls: set[asyncio.Future[Any]] = set()  # under way

    def lose(self, workers: list[int], lost: list[int]) -> bool:
        """Return whether training was under way: followers may lack a part of the lost workers' last commit."""
        super().lose(workers, lost)
        return self.control.ended is None

    def take(self, delivery: Delivery) -> Applied | None:
        """Take a new commit, and tell the followers its place in the order."""
        self._append(delivery.worker, delivery.sequence)
        return super().take(delivery)

    def _make_due(self) -> None:
        self._append(GRACE, self.server.version + 1)
        super()._make_due()

    async def quiesce(self) -> Sequence[Checkpoint]:
        """Pause, and return the followers' states after the same commits."""
        self.control.checkpoints.pause()
        return await asyncio.gather(*[ask(actor, "backend.state_after", self._taken) for actor in self._actors])

    def _append(self, worker: int, sequence: int) -> None:
        """Append to the order."""
        self._taken += 1
        cadence = self.control.cadence
        cadence.due(self.server.version + 1, self.control.clock())  # decided now: others may make the update first
        evaluated = cadence.latest(self.control.workers + 1)  # calls overtake each other, by one per worker at most
        self._tell("tell", self._taken, worker, sequence, evaluated)

    def _tell(self, method: str, *arguments: Any) -> None:
        """Call all followers until it has arrived; training goes on meanwhile."""
        for follower in self._followers:
            call = asyncio.get_running_loop().run_in_executor(self._pool, follower, f"backend.{method}", *arguments)
            self._calls.add(call)
            call.add_done_callback(self._told)

    def _told(self, call: asyncio.Future[Any]) -> None:
        """End training if a follower is gone: it would miss commits."""
        self._calls.discard(call)
        if not call.cancelled() and (error := call.exception()):
            self.control.halt(Stop(Cause.FAILURE, f"a server is gone: {type(error).__name__}"))

    def halted(self, ending: Stop) -> None:
        """Tell the followers after which commit training ends."""
        self._tell("finish_after", self._taken if self.control.sound else None, ending)


class FollowerShard(Shard):
    """A server that applies what the leader has taken."""

    def prepare(self, layout: Shapes, kept: Any) -> Files:
        """Prepare without room for local states, which the leader keeps."""
        self.control.local_states = LocalStates((), self.control.workers)
        return super().prepare(layout, ())

    def start(self, center: Params) -> None:
        """Start without stop criteria and evaluations of its own."""
        super().start(center)
        self.stop_policy = StopPolicy({})
        self.control.cadence = Cadence(None)
        self._order = Order(strict=self.control.config["launcher"]["consistency"] == "snapshot")

    async def tell(self, number: int, worker: int, sequence: int, evaluated: Sequence[int]) -> None:
        """Note the number of a commit in the leader's order, and which updates the leader evaluates."""
        self.control.cadence.mark(evaluated)
        await self._order.tell(number, worker, sequence)
        if worker == GRACE and await self._order.turn(worker, sequence):
            self._close(sequence - 1)
            self.control.end_if_over()

    def _allow_grace(self) -> None:
        """Set no timer: the leader's order says when a grace time ends."""

    async def state_after(self, number: int) -> Checkpoint:
        """Return this shard's state after a number of the leader's order, at which the leader has paused."""
        await self.control.checkpoints.until(lambda: self._order.taken >= number or self._order.complete)
        return self.control.checkpoints.state()

    async def finish_after(self, last: int | None, ending: Stop) -> None:
        """End training after a commit of the leader's order; None: at once."""
        self._ending = ending
        await self._order.end(last)
        self.control.end_if_over()

    async def exchange(self, head: Delivery, payload: np.ndarray | None, kept: np.ndarray | None = None) -> Ack:
        """Take this shard of a commit once it is its turn, and answer with this shard of the reply."""
        fresh = self.control.is_new(head) and not self.waits(head.worker)
        if fresh and not await self._order.turn(head.worker, head.sequence):
            return Ack(stop=True)
        return await super().exchange(head, payload, kept)

    def over(self) -> Stop | None:
        """Return how training ends, once the leader's last commit is applied."""
        return super().over() or (self._ending if self._order.complete else None)

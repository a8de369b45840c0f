"""The servers of shards. The leader decides which commits count, in which order, and when training ends.

| `launcher.consistency` | order at a follower | a worker's reply |
|---|---|---|
| `snapshot` | the leader's | all shards after the same commits, bit by bit as from one server |
| `per_shard` | as their parts arrive | each shard after the commits that its server has applied by then |

Source: Dean et al., "Large Scale Distributed Deep Networks", NIPS 2012, whose shards run independently of each other.
"""

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

import numpy as np

from distopt.launchers.ray.control.backend import ServerParts
from distopt.launchers.ray.control.gate import wait_until
from distopt.launchers.ray.control.server_state import copy_state
from distopt.launchers.ray.modes.server.backend import STOP, ParameterServer
from distopt.launchers.ray.modes.server.protocol import Response
from distopt.launchers.ray.modes.shards.order import Order
from distopt.launchers.ray.modes.shards.protocol import GRACE, FollowerApi, LeaderApi
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.transport.link import Actor, Link
from distopt.records import Checkpoint
from distopt.rules import Params, modes
from distopt.runs.stops import Cause, Stop
from distopt.training.server.messages import Applied, Delivery
from distopt.training.server.parts import cut, divide

CONCURRENT_CALLS = 64  # of followers; one on the same node takes a fraction of a millisecond


class Shard(ParameterServer):
    """A parameter server for one shard."""

    def start(self, center: Params) -> None:
        """Take this shard of the initial center."""
        part = divide(center, modes.servers(self.setup.config))[self.setup.rank]
        super().start(cut(center, part))

    def write_replies(self, applied: Applied) -> Applied:
        """Reply, and record the norms of whole commits, which their workers send: all shards see the same."""
        measured = super().write_replies(applied)
        norms = np.array([commit.columns["commit_norm"] for commit in applied.deliveries])
        return measured._replace(measured={**measured.measured, "commit_norm": norms})


class LeaderShard(Shard):
    """The server that decides for all of them."""

    def __init__(self, parts: ServerParts) -> None:
        super().__init__(parts)
        self._followers: list[FollowerApi] = []
        self._position = 0  # of the last commit in the order
        self._callers = ThreadPoolExecutor(CONCURRENT_CALLS, thread_name_prefix="announcing")
        self._open_calls: set[asyncio.Future[None]] = set()
        self.ending.add_listener(self._stop_followers)

    def connect(self, servers: Sequence[Actor]) -> None:
        """Open the connections to the followers."""
        callers = min(CONCURRENT_CALLS, self.setup.workers)
        self._followers = [FollowerApi(Link(server).open(callers)) for server in servers[1:]]

    def take_commit(self, commit: Delivery) -> Applied | None:
        """Take a new commit, and tell the followers its position."""
        self._append_to_order(commit.worker, commit.sequence)
        return super().take_commit(commit)

    def _apply_due_update(self) -> None:
        self._append_to_order(GRACE, self.server.version + 1)
        super()._apply_due_update()

    def _append_to_order(self, worker: int, sequence: int) -> None:
        self._position += 1
        position = self._position
        cadence = self.journal.cadence
        cadence.due(self.server.version + 1, self.journal.read_clock())  # decided now: a follower may update first
        evaluated = cadence.latest(self.setup.workers + 1)  # calls overtake each other, by one per worker at most
        self._call_followers(lambda follower: follower.announce_commit(position, worker, sequence, evaluated))

    def _stop_followers(self, stop: Stop) -> None:
        position = self._position if self.ending.is_sound else None
        self._call_followers(lambda follower: follower.stop_after(position, stop))

    def _call_followers(self, call: Callable[[FollowerApi], None]) -> None:
        """Call all followers in the background, while training goes on."""
        for follower in self._followers:
            open_call = asyncio.get_running_loop().run_in_executor(self._callers, call, follower)
            self._open_calls.add(open_call)
            open_call.add_done_callback(self._check_call)

    def _check_call(self, call: asyncio.Future[None]) -> None:
        """End training if a follower is gone: it would miss commits."""
        self._open_calls.discard(call)
        if not call.cancelled() and (error := call.exception()):
            self.ending.halt(Stop(Cause.FAILURE, f"a server is gone: {type(error).__name__}"))

    @serves(LeaderApi.overrule_stop)
    def overrule_stop(self, stop: Stop) -> None:
        """End training because of what a follower has found."""
        self.ending.overrule(stop)

    def continue_without(self, workers: Sequence[int], newly_lost: Sequence[int]) -> bool:
        """Return whether training was under way: followers may lack a part of the lost workers' last commit."""
        super().continue_without(workers, newly_lost)
        return not self.ending.has_ended

    async def pause_at_cut(self) -> Sequence[Checkpoint]:
        """Pause, and return the followers' states after the same commits."""
        self.gate.close()
        calls = [follower.copy_state_after.call_async(self._position) for follower in self._followers]
        return await asyncio.gather(*calls)


class FollowerShard(Shard):
    """A server that applies what the leader has taken."""

    def __init__(self, parts: ServerParts) -> None:
        super().__init__(parts)
        self._order = Order(strict=parts.setup.config["launcher"]["consistency"] == "snapshot")
        self._leaders_stop: Stop | None = None

    @serves(FollowerApi.announce_commit)
    async def announce_commit(self, position: int, worker: int, sequence: int, evaluated: Sequence[int]) -> None:
        """Note the position of a commit, or end a grace time once it is its turn."""
        self.journal.cadence.mark(evaluated)
        await self._order.tell(position, worker, sequence)
        if worker == GRACE and await self._order.turn(worker, sequence):
            self._end_grace_time(sequence - 1)
            self.halt_if_finished()

    def _start_grace_timer(self) -> None:
        """Set no timer: the leader's order says when a grace time ends."""

    async def exchange(
        self, commit: Delivery, payload: np.ndarray | None, local_state: np.ndarray | None = None
    ) -> Response:
        """Take this shard of a commit once it is its turn, and answer with this shard of the reply."""
        needs_turn = self.is_new(commit) and not self.members.waits(commit.worker)
        if needs_turn and not await self._order.turn(commit.worker, commit.sequence):
            return STOP
        return await super().exchange(commit, payload, local_state)

    @serves(FollowerApi.copy_state_after)
    async def copy_state_after(self, position: int) -> Checkpoint:
        """Return this shard's state after a position."""
        await wait_until(lambda: self._order.taken >= position or self._order.complete)
        return copy_state(self)

    @serves(FollowerApi.stop_after)
    async def stop_after(self, position: int | None, stop: Stop) -> None:
        """End training after a position; None: at once."""
        self._leaders_stop = stop
        await self._order.end(position)
        self.halt_if_finished()

    def find_final_stop(self) -> Stop | None:
        """Return the stop once the leader's last commit is applied."""
        return super().find_final_stop() or (self._leaders_stop if self._order.complete else None)

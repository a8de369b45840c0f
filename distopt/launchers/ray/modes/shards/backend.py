"""The servers of shards. The leader decides which commits count, in which order, and when training ends.

| `launcher.consistency` | order at a follower | a worker's reply |
|---|---|---|
| `snapshot` | the leader's | all shards after the same commits, bit by bit as from one server |
| `per_shard` | as their parts arrive | each shard after the commits that its server has applied by then |

Behind a barrier the order does not matter, so the leader announces each round as soon as the one before it is complete,
and no follower waits for it. In return the leader completes an announced round before it stops or takes a checkpoint.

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
from distopt.launchers.ray.modes.shards.protocol import GRACE, CommitId, FollowerApi, LeaderApi
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.transport.link import Actor, Link
from distopt.records import Checkpoint, Row
from distopt.runs.stops import Cause, Stop
from distopt.training.server.messages import Applied, Delivery

CONCURRENT_CALLS = 64  # of followers; one on the same node takes a fraction of a millisecond
FOLLOWER_COLUMNS = ("worker", "sequence", "update", "staleness", "distance")  # the leader has all others


class Shard(ParameterServer):
    """A parameter server for one shard."""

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
        self._awaited: set[CommitId] = set()  # announced commits that have not arrived here
        self._has_barrier = parts.rules.synchrony.barrier(parts.setup.workers)
        self._deferred_stop: Stop | None = None  # until they have
        self._callers = ThreadPoolExecutor(CONCURRENT_CALLS, thread_name_prefix="announcing")
        self._open_calls: set[asyncio.Future[None]] = set()
        self.ending.add_listener(self._stop_followers)

    def connect(self, servers: Sequence[Actor]) -> None:
        """Open the connections to the followers."""
        callers = min(CONCURRENT_CALLS, self.setup.workers)
        self._followers = [FollowerApi(Link(server).open(callers)) for server in servers[1:]]

    def take_commit(self, commit: Delivery) -> Applied | None:
        """Take a new commit, and announce it unless that was done beforehand."""
        if not self._has_barrier:
            self._append_to_order([(commit.worker, commit.sequence)])
        elif not self._awaited:  # the first round, also after a checkpoint
            self._announce_round()
        self._awaited.discard((commit.worker, commit.sequence))
        return super().take_commit(commit)

    def publish(self, applied: Applied, began: float) -> None:
        """Answer the workers. Behind a barrier, announce their next commits if training goes on."""
        super().publish(applied, began)
        if self._deferred_stop:
            self.request_stop(self._deferred_stop)
        if self._has_barrier and self.server.active and not (self.ending.has_ended or self.gate.is_closed):
            self._announce_round()

    def request_stop(self, stop: Stop) -> None:
        """End training after the announced commits, which followers may have applied. A failure ends it at once."""
        if self._awaited and stop.cause is not Cause.FAILURE:
            self._deferred_stop = self._deferred_stop or stop
        else:
            super().request_stop(stop)

    def _announce_round(self) -> None:
        self._awaited = {(worker, self.server.applied[worker] + 1) for worker in self.server.active}
        self._append_to_order(sorted(self._awaited))

    def _apply_due_update(self) -> None:
        self._append_to_order([(GRACE, self.server.version + 1)])
        super()._apply_due_update()

    def _append_to_order(self, commits: Sequence[CommitId]) -> None:
        position = self._position + 1
        self._position += len(commits)
        cadence = self.journal.cadence
        cadence.due(self.server.version + 1, self.journal.read_clock())  # decided now: a follower may update first
        evaluated = cadence.latest(self.setup.workers + 1)  # calls overtake each other, by one per worker at most
        self._call_followers(lambda follower: follower.announce_commits(position, commits, evaluated))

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
        if not self._has_barrier:  # the followers catch up before training ends
            self.gate.close()
        return not self.ending.has_ended

    async def pause_at_cut(self) -> Sequence[Checkpoint]:
        """Pause after the announced commits, and return the followers' states after the same commits."""
        self.gate.close(only_for=lambda commit: (commit.worker, commit.sequence) not in self._awaited)
        await wait_until(lambda: not self._awaited or self.ending.has_ended)
        calls = [follower.copy_state_after.call_async(self._position) for follower in self._followers]
        states, _ = await asyncio.gather(asyncio.gather(*calls), self._collect_states())
        return states

    async def cut_after_failure(self) -> Sequence[Checkpoint]:
        """Return the followers' states, if these have applied the same commits."""
        states = await self.pause_at_cut()
        if any(state.numbers["server"]["applied"] != self.server.applied for state in states):
            raise RuntimeError("the last commit of a lost worker has reached only some shards")
        return states


class FollowerShard(Shard):
    """A server that applies what the leader has taken."""

    def __init__(self, parts: ServerParts) -> None:
        super().__init__(parts)
        has_barrier = parts.rules.synchrony.barrier(parts.setup.workers)
        self._order = Order(strict=parts.setup.spec.execution.shards_share_order and not has_barrier)
        self._leaders_stop: Stop | None = None

    @serves(FollowerApi.announce_commits)
    async def announce_commits(self, position: int, commits: Sequence[CommitId], evaluated: Sequence[int]) -> None:
        """Note the positions of commits, or end a grace time once it is its turn."""
        self.journal.cadence.mark(evaluated)
        for number, (worker, sequence) in enumerate(commits, position):
            await self._order.tell(number, worker, sequence)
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

    def record_commits(self, rows: list[Row]) -> None:
        """Record only what the driver needs of this shard, since it reads the rows over the workers' links."""
        super().record_commits([{name: row[name] for name in FOLLOWER_COLUMNS} for row in rows])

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

"""Engines that replay the runs of sharded servers where a single server cannot.

With `launcher.consistency=per_shard`, each server had an order of its own.
A worker goes on from parts of the center that are of different versions. So its next window can be computed once every
server has applied its commit; and a server may apply commits that the first one, whose order the loop follows, takes
only later. Each order is therefore carried out as far as the next window needs it.
"""

from collections import deque
from collections.abc import Sequence

import jax
import numpy as np

from distopt.cluster import Commit, Update
from distopt.launchers.inprocess.one_by_one import Single
from distopt.optimizers.parts import probes
from distopt.rules import Params, Reply
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import Shapes, shapes
from distopt.training.server.lockstep import LockstepShards
from distopt.training.server.messages import Applied, Delivery
from distopt.training.server.parts import cut, divide, join, part_of, view_from_shard
from distopt.training.server.server import Server
from distopt.training.server.update import fold_program
from distopt.training.worker.state import FinishedWindow, WorkerState
from distopt.training.worker.worker_programs import Replica

Order = Sequence[tuple[int, int]]
"""Worker and sequence number of each commit."""


class InLockstep(Single):
    """Replays shards that had one order."""

    def __init__(self, experiment: Experiment, replica: Replica, shards: int) -> None:
        self._shards = shards
        super().__init__(experiment, replica)

    def _make_server(self) -> Server:
        return LockstepShards(self._experiment, self._replica.params, self._shards)


class InParts(Single):
    """Computes a worker's window when a server needs it; see `distopt.launchers.inprocess.engine.Engine`.

    Rows are those of the first server; how far the center has moved is not known when they are made.

    Args:
        experiment: the run.
        replica: the compiled functions of its workers.
        orders: in which the servers beside the first one applied the commits.
    """

    _foreseen = False  # it is only once all servers have answered

    def __init__(self, experiment: Experiment, replica: Replica, orders: Sequence[Order]) -> None:
        self._like = shapes(experiment).params
        self._parts = divide(self._like, len(orders) + 1)
        self._orders = [deque(order) for order in orders]
        # By worker, the first part of a reply that is not adopted yet.
        self._open: dict[int, tuple[Reply, FinishedWindow]] = {}
        self._made: dict[tuple[int, int], Delivery] = {}  # commits that not all servers have taken
        self._left: dict[tuple[int, int], int] = {}  # by how many these are still to be taken
        super().__init__(experiment, replica)

    def _make_server(self) -> Server:
        """Return the first server, and make the others."""
        params = self._replica.params
        workers = self._experiment.workers
        shard = view_from_shard(self._experiment)
        servers = [
            Server(shard.method.optimizer, cut(params, part), workers, fold_program(shard)) for part in self._parts
        ]
        self._first, *self._others = servers
        return self._first

    def _warm_up_servers(self, layout: Shapes) -> None:
        """Compile the update of each part."""
        for server, part in zip((self._first, *self._others), self._parts, strict=True):
            server.warm_up(part_of(layout, part).message)

    @property
    def result(self) -> Params:
        """Return the center, each part after those of the first server's commits that its own order allows by now."""
        self._catch_up()
        return jax.device_put(join([each.result for each in (self._first, *self._others)], self._like))

    def _catch_up(self) -> None:
        for i, order in enumerate(self._orders):
            while order and order[0][1] <= self._first.applied[order[0][0]]:
                self._advance(i)

    def _pull(self, worker: int) -> Params:
        """Let a worker pull at a checkpoint, where all servers have applied the same commits."""
        self._catch_up()
        if worker in self._open:
            self._unanswered[worker] = self._open.pop(worker)[1]
        return jax.device_put(join([each.pull(worker) for each in (self._first, *self._others)], self._like))

    def finish(self) -> None:
        """Apply what the rule still keeps."""
        for server in (self._first, *self._others):
            server.finish()

    def _find_state(self, worker: int) -> WorkerState:
        """Return where a worker is, once all servers have answered its last commit."""
        if worker not in self._open:
            return super()._find_state(worker)
        first, finished = self._open.pop(worker)
        replies = [first]
        for i, server in enumerate(self._others):
            while server.applied[worker] < self._sequence[worker]:
                self._advance(i)
            replies.append(server.replies[worker])
        return self._replica.adopt_reply(join(replies, shapes(self._experiment).reply), finished)

    def _advance(self, index: int) -> None:
        """Let a server take the next commit of its order."""
        worker, sequence = self._orders[index].popleft()
        if (worker, sequence) not in self._made:
            self._make(worker, sequence)
        delivery = self._made[worker, sequence]
        self._others[index].deliver(delivery._replace(message=cut(delivery.message, self._parts[index + 1])))
        self._count(worker, sequence)

    def _make(self, worker: int, sequence: int) -> Delivery:
        """Compute a worker's next window and keep its commit for all servers."""
        delivery = super()._compute_delivery(Commit(worker, 0, 0.0, 0.0, 0.0))
        assert delivery.sequence == sequence, "else the orders contradict each other"
        self._made[worker, sequence] = delivery
        self._left[worker, sequence] = len(self._parts)
        return delivery

    def _compute_delivery(self, commit: Commit) -> Delivery:
        """Return a worker's commit to the first server."""
        worker = commit.worker
        sequence = self._first.applied[commit.worker] + 1
        made = self._made.get((worker, sequence)) or self._make(worker, sequence)
        self._count(worker, sequence)
        if commit.kept:
            self._kept.add(worker)
        message = cut(made.message, self._parts[0])
        made = made._replace(bytes_up=commit.traffic[0], bytes_down=commit.traffic[1])
        return made._replace(message=message, compute_s=commit.compute_s, server_s=commit.server_s)

    def _count(self, worker: int, sequence: int) -> None:
        self._left[worker, sequence] -= 1
        if not self._left[worker, sequence]:
            del self._left[worker, sequence], self._made[worker, sequence]

    def _hand_out_replies(self, update: Update, applied: Applied) -> None:
        """Keep the first part of each reply until the worker needs all of them."""
        for worker, reply in applied.replies.items():
            self._open[worker] = reply, self._unanswered.pop(worker)
        self._continue_unanswered(applied)
        self._count_applied(applied)
        measured = {name: value for name, value in applied.measured.items() if name not in probes.COLUMNS}
        measured["distance"] = np.full(len(applied.deliveries), np.nan)  # like the probes, it would be of one shard
        self._unread.append((update.time_s, applied._replace(measured=measured, pulled=None)))

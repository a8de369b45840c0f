"""The workers' side of exchanges with sharded parameter servers."""

import math
from functools import partial

import jax
import numpy as np

from distopt.launchers.ray.control.client import ClientParts, make_state_wire
from distopt.launchers.ray.modes.server.client import ServerClient
from distopt.launchers.ray.modes.server.connection import CommitOutcome
from distopt.launchers.ray.modes.server.protocol import Wires
from distopt.launchers.ray.protocol import Assignment, ServerApi
from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.shared_memory import Wire, make_zeros, nearby
from distopt.optimizers import compression
from distopt.optimizers.compression.sharding import ShardCodes
from distopt.optimizers.parts.carried import Sent
from distopt.rules import Message, Params
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import Shapes, shapes
from distopt.training.server.messages import Delivery, Diverged
from distopt.training.server.parts import ENVELOPES, cut, divide, join, part_of
from distopt.trees import norms


def find_shard_shapes(experiment: Experiment, index: int) -> Shapes:
    """Return the shapes of what one shard receives and sends."""
    whole = shapes(experiment)
    return part_of(whole, divide(whole.params, experiment.spec.execution.servers)[index])


class ShardClient(ServerClient):
    """Workers send each server its shard of a commit at the same time, and join the replies."""

    sends_from_host = False  # the device measures its norm

    def __init__(self, parts: ClientParts) -> None:
        super().__init__(parts)
        self._parts = divide(self._shapes.params, len(parts.setup.servers))
        self._measure_norm = jax.jit(partial(measure_norm, parts.experiment.without_samples))
        self._measure_norm(make_zeros(self._shapes.message))

    @classmethod
    def _find_shapes(cls, experiment: Experiment, server: int) -> Shapes:
        return find_shard_shapes(experiment, server)

    @classmethod
    def _open_channels(cls, parts: ClientParts) -> dict[int, Channel]:
        channels = {}
        for server in range(len(parts.setup.servers)):
            state_wire = Wire(()) if server else make_state_wire(parts.experiment)  # only the leader keeps states
            slot_sizes = Wires(find_shard_shapes(parts.experiment, server)).list_slot_sizes(state_wire)
            channels[server] = parts.open_channel(server, parts.setup.workers, slot_sizes)
        return channels

    def request_assignment(self, worker: int, sequence: int) -> Assignment | None:
        """Ask all shards for the center that a worker restarts from."""
        servers = [ServerApi(channel.link) for channel in self._channels.values()]
        answers = [server.next_assignment(self._sender, worker, sequence) for server in servers]
        assignments = [assignment for assignment in answers if assignment]
        if len(assignments) < len(answers):
            return None
        shards: list[Params] = [assignment.center for assignment in assignments]
        return assignments[0]._replace(center=join(shards, self._shapes.params))

    def _send_commit(self, commit: Delivery, message: Message, local_state: np.ndarray | None) -> CommitOutcome:
        norm = float(self._measure_norm(message))
        commit = commit._replace(columns={**commit.columns, "commit_norm": norm})
        if self._experiment.guarded and not math.isfinite(norm):  # some shards may see finite numbers alone
            commit = commit._replace(flaw="it is not finite")
        on_host = jax.tree.map(np.asarray, nearby(message))

        def send_shard(server: int) -> CommitOutcome:
            shard = cut(on_host, self._parts[server])
            return self._connections[server].exchange(commit, shard, None if server else local_state)

        sending = [self._senders.submit(send_shard, server) for server in range(1, len(self._parts))]
        outcomes = [send_shard(0), *(future.result() for future in sending)]
        first = outcomes[0]
        if any(outcome.is_refused != first.is_refused for outcome in outcomes):
            raise Diverged(f"commit {commit.sequence} of worker {commit.worker} overflowed in only some shards")
        if first.reply is None:
            return first
        reply_shapes = self._shapes.params if first.is_refused else self._shapes.reply
        return first._replace(reply=join([outcome.reply for outcome in outcomes], reply_shapes))


def measure_norm(experiment: Experiment, message: Message) -> jax.Array:
    """Return the norm of a commit as a single server records it: without statistics, unless they are not finite."""
    if isinstance(message, Sent):
        return measure_norm(experiment, message.rule) + 0 * measure_norm(experiment, message.statistics)
    if isinstance(message, ENVELOPES):
        return measure_norm(experiment, message.rule)
    if isinstance(message, ShardCodes):
        settings = experiment.spec.recipe.compression
        method = compression.build_for_commits(settings, experiment.problem.layout, len(message.by_rank))
        message = method.decode(message, experiment.problem.model.initial[0])
    return norms(jax.tree.map(lambda leaf: leaf[None], message))[0]

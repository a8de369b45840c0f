"""The workers' side of exchanges with sharded parameter servers."""

from collections.abc import Sequence
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt import modes
from distopt.launchers.ray.modes.server.backend import wires
from distopt.launchers.ray.modes.server.client import ServerClient
from distopt.launchers.ray.transport.shared_memory import nearby
from distopt.rules import Message, Reply
from distopt.training.messages import Delivery
from distopt.training.parts import cut, divide, join, part_of
from distopt.trees import norms


class ShardClient(ServerClient):
    """Workers send each server its shard of a commit at the same time, and join the replies."""

    def _routes(self) -> dict[int, Sequence[int]]:
        return dict.fromkeys(range(modes.servers(self._experiment.config)), self._workers)

    def _sizes(self, server: int) -> list[int]:
        return [wire.buffer_bytes for wire in (*self._shards[server], self.kept)]

    def connect(self, servers: Sequence[Any], incarnation: int, epoch: int) -> None:
        """Connect to all shards."""
        super().connect(servers, incarnation, epoch)
        self._parts = divide(self._layout.params, len(servers))
        self._shards = [wires(part_of(self._layout, part)) for part in self._parts]
        self._norm = jax.jit(lambda message: norms(jax.tree.map(lambda leaf: leaf[None], message))[0])
        self._norm(jax.tree.map(lambda leaf: jnp.zeros(leaf.shape, leaf.dtype), self._layout.message))

    def _commit(self, head: Delivery, message: Message, kept: np.ndarray | None) -> tuple[bool, Reply]:
        head = head._replace(columns={**head.columns, "commit_norm": float(self._norm(message))})
        whole = jax.tree.map(np.asarray, nearby(message))

        def send(i: int) -> Reply:
            own = cut(whole, self._parts[i]), None if i else kept
            return self._send(self._channels[i], self._shards[i], head, *own)[1]

        others = [self._pool.submit(send, i) for i in range(1, len(self._parts))]
        replies = [send(0), *(other.result() for other in others)]
        return False, join(replies, self._layout.reply) if self._synchrony.answered(head.sequence) else None

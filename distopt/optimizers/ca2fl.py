"""CA²FL, cached update calibration: a buffered mean whose commits are corrected by what everybody sent last.

    every commit:   B ← B + (Δθᵏ − hᵏ),   hᵏ ← Δθᵏ
    K-th commit:    θ̃ ← θ̃ + ηₛ (B / K + h̄),   B ← 0,   h̄ ← (1/n) Σⱼ hʲ

hʲ is the last update of worker j, zero before its first, and h̄ the mean at the last move of the center. A fast worker
changes the center only by the difference to what it sent before, and h̄ weighs all workers alike. No worker waits: each
goes on from the present center.

As in `fedbuff`, every commit counts as an update, and the rest of a buffer is applied when training ends. A refused
commit takes a place in the buffer and adds nothing. A worker that is lost, or whose own budget has ended, leaves its
last update in h̄, which moves the center for ever.

Family: asynchronous on non-IID data.
Use: The setting of `fedbuff` with non-IID clients, if the server can store an update for each client.
Source: Y. Wang et al., "Tackling the Data Heterogeneity in Asynchronous Federated Learning with Cached Update
Calibration", 2024 (https://openreview.net/forum?id=4aywmeb97I), as implemented in FLGo.
Differences: a worker that commits twice between two moves corrects its second commit by its first.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.parts import DELTA, zeros
from distopt.optimizers.parts.table import LASTING, Table
from distopt.rules import Commits, DistributedOptimizer, Params, ServerRule, Synchrony, Update
from distopt.settings import require_number, require_whole
from distopt.trees import either


class Calibrated(NamedTuple):
    """State of the server."""

    table: Table  # hʲ
    mean: Params  # h̄ at the last move
    total: Params  # B
    held: jax.Array  # commits in B; int32, shape ()


def ca2fl(*, buffer: int, learning_rate: float) -> DistributedOptimizer:
    """Build CA²FL.

    Args:
        buffer: K ≥ 1, commits per move of the center.
        learning_rate: ηₛ > 0, the learning rate of the server.
    """
    require_whole("buffer", buffer)
    require_number("learning_rate", learning_rate)

    def init(center: Params, workers: int) -> Calibrated:
        return Calibrated(Table.empty(center, workers), zeros(center), zeros(center), jnp.zeros((), jnp.int32))

    def update(commits: Commits, state: Calibrated, center: Params) -> Update:
        table, replaced = state.table.put(commits)
        total = jax.tree.map(lambda b, m, h: b + jnp.sum(m - h, axis=0), state.total, commits.message, replaced)
        held = state.held + 1
        moves = held >= buffer

        def moved(c: jax.Array, b: jax.Array, h: jax.Array) -> jax.Array:
            return jnp.where(moves, c + learning_rate * (b / buffer + h), c)

        center = jax.tree.map(moved, center, total, state.mean)
        rest = jax.tree.map(lambda b: jnp.where(moves, jnp.zeros_like(b), b), total)
        mean = either(moves, table.mean, state.mean)
        return Update(center, Calibrated(table, mean, rest, jnp.where(moves, 0, held)))

    return DistributedOptimizer(
        DELTA,
        ServerRule(init, update).declare(mean_only=False, elementwise=True),
        Synchrony(period=buffer),
        after_loss=LASTING,
    ).declare_per_client(True)

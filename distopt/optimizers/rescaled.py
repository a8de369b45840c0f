"""Rescaled asynchronous SGD: commits are weighted so that all workers count alike, however often they commit.

    wᵏ = min(T / (n Nᵏ), L)
    θ̃ ← θ̃ + wᵏ Δθᵏ
    θᵏ ← θ̃

T counts all commits so far, this one included, and Nᵏ those of worker k; Nᵏ/T is its share. Plain asynchronous SGD
(`downpour`) minimizes Σ rᵏ fᵏ with rᵏ the commits of worker k per second: the data of fast workers count more. Here a
worker with twice the mean share counts half. The column `weight` is wᵏ, and `unlimited_weight` is T / (n Nᵏ).

A slow worker's step is larger than a fast one's, which bounds the learning rate: the slowest takes T / (n Nᵏ) times
Downpour's step. A worker that commits late for the first time would take a step of T / n, unless L bounds it; bounded
commits count too little. A run with such commits warns, and names the limit that would suffice.

Family: asynchronous on non-IID data.
Use: Removing the bias towards fast workers' data, without storing an update for each worker.
Source: "Rescaled asynchronous SGD", 2026 (arXiv:2605.13434), whose step sizes are in proportion
to the workers' computation times.
Differences: the times are not given or measured, they follow from the counts; the method follows the paper's abstract,
and its constants were not checked.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.parts import DELTA, weighted_sum
from distopt.rules import Clipping, Commits, DistributedOptimizer, Params, ServerRule, Update
from distopt.settings import require_number

UNLIMITED = "unlimited_weight"
BIAS = "the data of slow workers count too little"


class Counts(NamedTuple):
    """Commits so far."""

    of: jax.Array  # Nᵏ of each worker; int32, shape (n,)
    all: jax.Array  # T; int32, shape ()


def rescaled(*, limit: float | None) -> DistributedOptimizer:
    """Build rescaled asynchronous SGD.

    Args:
        limit: L ≥ 1, the largest weight; None: no limit.
    """
    if limit is not None:
        require_number("limit", limit)
        if limit < 1:
            raise ValueError(f"limit={limit} must be at least 1, the weight of equally fast workers, or null")

    def init(center: Params, workers: int) -> Counts:
        del center
        return Counts(jnp.zeros(workers, jnp.int32), jnp.zeros((), jnp.int32))

    def update(commits: Commits, state: Counts, center: Params) -> Update:
        state = Counts(state.of.at[commits.worker].add(1), state.all + len(commits.worker))
        own = state.of[commits.worker].astype(jnp.result_type(float))
        unlimited = state.all / (len(state.of) * own)
        weight = unlimited if limit is None else jnp.minimum(unlimited, limit)
        step = weighted_sum(weight, commits.message)
        return Update(jax.tree.map(jnp.add, center, step), state, metrics={"weight": weight, UNLIMITED: unlimited})

    server = ServerRule(init, update).declare(mean_only=False, elementwise=True)
    clipping = None if limit is None else Clipping("limit", limit, UNLIMITED, BIAS)
    return DistributedOptimizer(DELTA, server, clipping=clipping).declare_per_client(True)

"""Ensemble training: every worker trains its own model, and the mean of their predictions is evaluated.

    θᵏ ← θᵏ + Σ U(θᵏ, g)      for each worker by itself
    p(y | x) = (1/n) Σₖ p(y | x; θᵏ)

A commit sends a member's parameters to the server, which evaluates and saves the ensemble: one copy of the parameters
up per window, nothing down. These bytes are counted although training does not need them; a longer window has fewer.
Evaluations are of the mean of the members' probabilities, with further columns for the mean of their logits and the
best single member. `model.npz` holds all members, each array with a leading axis of n. The center stays at the initial
parameters. Members start from the same parameters and differ by their batches: each has its own shard, or with
`dataset.partition=shared` its own order of all samples.

In simulation, a member that fails continues from its last commit. On Ray, a replaced member starts over from the
initial parameters with the rest of its budget. A commit that is not finite is not stored: the server keeps the member's
last finite parameters.

Family: baselines.
Use: Measuring what workers achieve without communication, and training a teacher for distillation.
Source: J. Hermans, dist-keras (https://github.com/cerndb/dist-keras), class `EnsembleTrainer`.
"""

import jax
import jax.numpy as jnp

from distopt.optimizers.parts import PARAMETERS
from distopt.rules import (
    Commits,
    DistributedOptimizer,
    Params,
    Reply,
    Result,
    ServerRule,
    State,
    Update,
    Window,
)
from distopt.trees import InPlace, norms, repeated


def ensemble() -> DistributedOptimizer:
    """Build ensemble training with one member per worker."""

    def init(center: Params, workers: int) -> InPlace:
        return InPlace(repeated(center, workers))

    def update(commits: Commits, members: InPlace, center: Params) -> Update:
        norm = norms(commits.message)

        def put(member: jax.Array, message: jax.Array) -> jax.Array:
            there = jnp.where(jnp.isfinite(norm), commits.worker, len(member))  # beyond the end: `at` drops the write
            return member.at[there].set(message, mode="drop")

        return Update(center, InPlace(jax.tree.map(put, members.rows, commits.message)), replies=(), norm=norm)

    worker = PARAMETERS._replace(adopt=_go_on)
    return DistributedOptimizer(
        worker,
        ServerRule(init, update).declare(mean_only=False, elementwise=True),
        result=Result(lambda members: members.rows, members=True),
        after_loss="its unfinished member stays in the ensemble",
    ).declare_per_client(True)


def _go_on(reply: Reply, window: Window, state: State) -> tuple[Params, State]:
    """Go on from the worker's own parameters: the reply is empty."""
    del reply
    return window.end, state

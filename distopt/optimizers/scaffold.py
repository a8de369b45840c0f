"""SCAFFOLD: local steps with control variates, so that windows on different data do not drift apart.

    local steps with   g + c − cᵏ   in place of g
    cᵏ ← (1/λ) Σ g
    c ← mean cᵏ
    θ̃ ← θ̃ + ηₛ mean Δθᵏ
    θᵏ ← θ̃

g are the gradients along the window, without the correction; cᵏ is worker k's mean gradient of its last window, and c
the mean over the workers: g + c − cᵏ points downhill for all of them. For any window, equal or not, the only point that
does not move is the minimum of Σ fᵏ, where `averaging` ends between the minima of the fᵏ. Both ways carry twice the
parameters: Δθᵏ and cᵏ up, θ̃ and c down.

Family: federated.
Use: Removing client drift on non-IID data, if clients can keep state and send twice the bytes.
Source: S. P. Karimireddy et al., "SCAFFOLD: Stochastic Controlled Averaging for Federated Learning", 2020
(arXiv:1910.06378), option II.
Differences: the paper's cᵏ − c + (θᵏ_start − θᵏ_end)/(λ η) is the mean gradient of plain SGD; the mean is taken
directly, so that any inner optimizer may run and η is not needed. If all workers take part in every round, c is the
mean of what arrives and the server keeps nothing. Workers whose budget has ended, or that are lost, are in that mean no
longer; one that starts over without state takes one window without correction. With `clients.share` < 1, or a trace of
absences in rounds, clients send the changes of cᵏ, and c ← c + Σ pₖ Δcᵏ as in the paper, where pₖ is 1/n or the
client's share of all samples. With all clients and plain SGD, FLamby's form gives the same weights with half the bytes.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.parts import commit_delta, commit_gradient, mean, stateless, weighted_sum, zeros
from distopt.rules import (
    BARRIER,
    Commits,
    DistributedOptimizer,
    Message,
    Params,
    Reply,
    ServerRule,
    State,
    Steps,
    Update,
    Window,
    WorkerRule,
)
from distopt.settings import require_number
from distopt.trees import repeated


class Variates(NamedTuple):
    """State of a worker: the control variates."""

    own: Params  # cᵏ
    mean: Params  # c


def scaffold(*, learning_rate: float) -> DistributedOptimizer:
    """Build SCAFFOLD with a barrier at the end of every window.

    Args:
        learning_rate: ηₛ > 0, the learning rate of the server.
    """
    require_number("learning_rate", learning_rate)

    def init(params: Params) -> Variates:
        return Variates(zeros(params), zeros(params))

    def correct(gradient: Params, params: Params, start: Params, state: Variates) -> Params:
        del params, start
        return jax.tree.map(lambda g, c, own: g + c - own, gradient, state.mean, state.own)

    def commit(window: Window, state: Variates) -> tuple[Message, Variates]:
        delta, _ = commit_delta(window, state)
        own, _ = commit_gradient(window, state)
        return (delta, own), state._replace(own=own)

    def adopt(reply: Reply, window: Window, state: Variates) -> tuple[Params, Variates]:
        del window
        center, c = reply
        return center, state._replace(mean=c)

    def update(commits: Commits, state: State, center: Params) -> Update:
        delta, c = mean(commits.message)
        center = jax.tree.map(lambda old, d: old + learning_rate * d, center, delta)
        q = len(commits.worker)
        replies = repeated((center, c), q)
        return Update(center, state, replies)

    def commit_change(window: Window, state: Variates) -> tuple[Message, Variates]:
        (delta, own), after = commit(window, state)
        return (delta, jax.tree.map(jnp.subtract, own, state.own)), after

    def update_by_changes(commits: Commits, c: State, center: Params) -> Update:
        (delta, change), q = commits.message, len(commits.worker)
        p = jnp.full(q, 1 / q) if commits.share is None else commits.share
        center = jax.tree.map(lambda old, d: old + learning_rate * d, center, weighted_sum(p / jnp.sum(p), delta))
        c = jax.tree.map(jnp.add, c, weighted_sum(p, change))
        return Update(center, c, repeated((center, c), q))

    worker = WorkerRule(commit, adopt, init, sends="several", steps=Steps("both", correct=correct))
    keeping = ServerRule(lambda center, workers: zeros(center), update_by_changes)
    sampled = DistributedOptimizer(worker._replace(commit=commit_change), keeping, BARRIER, weighs=True)
    return DistributedOptimizer(
        worker, ServerRule(stateless, update).declare(mean_only=True, elementwise=True), BARRIER, sampled=sampled
    )

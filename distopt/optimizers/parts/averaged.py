"""An average of the center over the updates, beside the rules of any optimizer; it is evaluated, and never sent.

    ema:          ē ← ē + (θ̃ − ē) (1 − βᵐ) / (1 − βᵗ),   m the local steps of an update, and t those of all so far
    polyak:       ē ← ē + (θ̃ − ē) / (t + 1),      the mean of θ̃₀, …, θ̃ₜ
    polynomial:   ē ← ē + 9 (θ̃ − ē) / (t + 8),    whose weights grow like t⁸, so that it lags by a tenth of training

All begin at θ̃₀. The divisor of `ema` is Adam's bias correction, which leaves θ̃₀ no weight after the first update.
As β counts steps, the number of workers and the window do not change over how much training `ema`
averages. It costs the server a copy of the parameters. Of an optimizer that evaluates something else than the center,
that is averaged: a `Result`, each member of an ensemble, the workers' mean in gossip, the global center of regions.

Sources: B. Polyak, A. Juditsky, "Acceleration of Stochastic Approximation by Averaging", 1992. O. Shamir, T. Zhang,
"Stochastic Gradient Descent for Non-smooth Optimization", 2013, for polynomial-decay averaging. The moving average has
no single source.
"""

from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.rules import (
    NOBODY,
    Adopted,
    Commits,
    DistributedOptimizer,
    Message,
    Params,
    Reply,
    Rounds,
    State,
    Update,
    Window,
    WorkerRule,
)
from distopt.trees import mean_rows

POWER = 8  # of t in the weights of `polynomial`
#: from t before an update, its local steps, and 0 if nobody commits or else 1: the weight of its result, and the next t
Share = Callable[[jax.Array, jax.Array, jax.Array | int], tuple[jax.Array, jax.Array]]


class Averaged(NamedTuple):
    """State of a server or a worker that averages."""

    rule: State
    average: Params  # ē
    updates: jax.Array  # t, which for `ema` counts local steps; int32, shape ()

    def include(self, rule: State, point: Params, share: jax.Array, updates: jax.Array) -> "Averaged":
        """Return the state after an update, whose result gets a share of the average."""
        average = jax.tree.map(lambda e, c: e + (share * (c - e)).astype(e.dtype), self.average, point)
        return Averaged(rule, average, updates)


def _begin_average(rule: State, point: Params) -> Averaged:
    return Averaged(rule, jax.tree.map(jnp.copy, point), jnp.zeros((), jnp.int32))


def _compute_share(
    kind: str, decay: float, before: jax.Array, steps: jax.Array, counts: jax.Array | int
) -> tuple[jax.Array, jax.Array]:
    if kind == "ema":
        total = before + jnp.asarray(steps, jnp.int32)
        own_weight, whole_weight = 1 - jnp.float32(decay) ** steps, 1 - jnp.float32(decay) ** total
        without_decay = steps / jnp.maximum(total, 1)  # the limit of their ratio
        return jnp.where(whole_weight > 0, own_weight / whole_weight, without_decay), total
    updates = before + counts
    share = 1 / (updates + 1) if kind == "polyak" else (POWER + 1) / (updates + POWER)
    return counts * share, updates


def averaged(optimizer: DistributedOptimizer, kind: str, decay: float, workers: int = 1) -> DistributedOptimizer:
    """Return the optimizer with an average of what it evaluates.

    Args:
        optimizer: any.
        kind: `ema`, `polyak` or `polynomial`.
        decay: 0 ≤ β < 1 of `ema`.
        workers: n, all of whom take a window in a round of gossip.

    Raises:
        ValueError: `ema` cannot count the optimizer's local steps.
    """
    share = partial(_compute_share, kind, decay)
    if above := optimizer.above:
        if kind == "ema":
            raise ValueError("its global server does not count local steps; set evaluate.average=polynomial")
        return optimizer._replace(above=above._replace(rules=_average_at_server(above.rules, share)))
    if isinstance(optimizer.peers, Rounds) and optimizer.result is None:  # the mean of averages is that of the means
        peers = optimizer.peers._replace(average=attrgetter("average"))
        return optimizer._replace(worker=_average_at_worker(optimizer.worker, share, workers), peers=peers)
    return _average_at_server(optimizer, share)


def _average_at_server(optimizer: DistributedOptimizer, share: Share) -> DistributedOptimizer:
    server, result = optimizer.server, optimizer.result

    def select_point(center: Params, state: State) -> Params:
        point = center if result is None else result.of(state)
        return mean_rows(point) if optimizer.peers else point

    def init(center: Params, workers: int) -> State:
        state = server.init(center, workers)
        return _begin_average(state, select_point(center, state) if result and result.members else center)

    def update(commits: Commits, state: State, center: Params) -> Update:
        inner = server.update(commits, state.rule, center)
        counts = jnp.any(commits.worker != NOBODY).astype(jnp.int32)  # 0 if nobody commits
        steps = jnp.sum(jnp.where(commits.worker == NOBODY, 0, commits.steps))
        weight, updates = share(state.updates, steps, counts)
        point = select_point(inner.center, inner.state)
        return inner._replace(state=state.include(inner.state, point, weight, updates))

    return optimizer.wrapped(server.around(init, update), average=attrgetter("average"))


def _average_at_worker(rule: WorkerRule, share: Share, workers: int) -> WorkerRule:
    def commit(window: Window, state: Averaged) -> tuple[Message, State]:
        message, inner = rule.commit(window, state.rule)
        return message, state._replace(rule=inner)

    def adopt(reply: Reply, window: Window, state: Averaged) -> tuple[Params, State]:
        adopted, inner = rule.adopt(reply, window, state.rule)
        params = adopted.params if isinstance(adopted, Adopted) else adopted
        return adopted, state.include(inner, params, *share(state.updates, workers * window.steps, 1))

    return rule._replace(
        commit=commit,
        adopt=adopt,
        init=lambda params: _begin_average(rule.init(params), params),
        steps=rule.steps.within(attrgetter("rule")),
        rejoin=lambda params, state: state._replace(rule=rule.rejoin(params, state.rule)),
    )

"""EF21: workers send compressed differences to an estimate of their gradient, which the server has as well.

    vᵏ ← μ vᵏ + (1 − μ) gᵏ,   send cᵏ = C(vᵏ − eᵏ),   eᵏ ← eᵏ + cᵏ on both sides,   the server folds eᵏ as if it were gᵏ

μ = 0 is EF21; with μ > 0, EF21-SGDM, momentum averages the noise of mini-batches before it is compressed. As gradients
settle, differences vanish, and with them what compression leaves out: workers with different data reach the common
minimum, where error feedback stops at a distance that grows with the learning rate.

The server keeps eᵏ for every worker, n copies of the parameters, so that any rule can fold them. The first commit of a
worker, or of one that has crashed or was refused, says in one byte that eᵏ begins at 0. Each side adds up by itself,
so the two eᵏ agree to rounding.

Sources: P. Richtárik, I. Sokolov, I. Fatkhullin, "EF21", 2021 (arXiv:2106.05203). I. Fatkhullin, A. Tyurin, P.
Richtárik, "Momentum Provably Improves Error Feedback!", 2023 (arXiv:2305.15155).
Differences: there all workers commit together, and the server needs the mean of their eᵏ alone. Where workers take
local steps, gᵏ is the update that they commit.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.compression.rules import Compressor, Memory
from distopt.rules import Commits, DistributedOptimizer, Message, Params, Reply, ServerRule, State, Update, Window
from distopt.settings import present, require_number
from distopt.trees import norms


class Difference(NamedTuple):
    """A commit."""

    code: Any  # c
    first: jax.Array  # whether e begins at 0; bool, shape ()


class Sender(NamedTuple):
    """State of a worker."""

    rule: State
    memory: Memory
    estimate: Params  # e
    momentum: Params  # v; () if μ = 0
    first: jax.Array

    def restore_intact(self, before: "Sender") -> "Sender":
        """Return the state with its former estimate, which the server still has; see `restore_intact_state`."""
        return before._replace(rule=self.rule)


class Receiver(NamedTuple):
    """State of the server."""

    rule: State
    estimates: Params  # of each worker, with a leading axis n


def tracked(optimizer: DistributedOptimizer, method: Compressor, momentum: float) -> DistributedOptimizer:
    """Return the optimizer with EF21 between workers and server.

    Args:
        optimizer: any that commits deltas or gradients, and drops none.
        method: C.
        momentum: 0 ≤ μ < 1.

    Raises:
        ValueError: commits that are no deltas or gradients, or may be dropped.
    """
    require_number("momentum", momentum, positive=False, most=1, below=True)
    worker, server, moves = optimizer.worker, optimizer.server, present(momentum)
    if worker.sends not in ("delta", "gradient") or optimizer.peers:
        raise ValueError("its workers send no updates or gradients, which alone can be estimated")
    if optimizer.synchrony.max_staleness is not None:
        raise ValueError("it drops late commits, after which worker and server would no longer have the same estimate")

    def begin(params: Params, rule: State, memory: Memory) -> Sender:
        zeros = jax.tree.map(jnp.zeros_like, params)
        return Sender(rule, memory, zeros, zeros if moves else (), jnp.ones((), bool))

    def init(params: Params) -> Sender:
        return begin(params, worker.init(params), method.init(params, jax.random.key(0)))

    def rejoin(center: Params, state: Sender) -> Sender:
        return begin(center, worker.rejoin(center, state.rule), state.memory)

    def commit(window: Window, state: Sender) -> tuple[Message, Sender]:
        g, rule = worker.commit(window, state.rule)
        v = g
        if moves:
            share = jnp.where(state.first, 0, momentum)  # v begins as the first gradient
            v = jax.tree.map(lambda v, g: (share * v + (1 - share) * g).astype(g.dtype), state.momentum, g)
        code, memory = method.encode(jax.tree.map(jnp.subtract, v, state.estimate), state.memory, window.key)
        estimate = jax.tree.map(jnp.add, state.estimate, method.decode(code, g))
        after = Sender(rule, memory, estimate, v if moves else (), jnp.zeros((), bool))
        return Difference(code, state.first), after

    def adopt(reply: Reply, window: Window, state: Sender) -> tuple[Params, Sender]:
        params, rule = worker.adopt(reply, window, state.rule)
        return params, state._replace(rule=rule)

    def receive(center: Params, workers: int) -> Receiver:
        return Receiver(
            server.init(center, workers), jax.tree.map(lambda c: jnp.zeros((workers, *c.shape), c.dtype), center)
        )

    def update(commits: Commits, state: Receiver, center: Params) -> Update:
        code, first = commits.message

        def estimate(table: jax.Array, c: jax.Array) -> jax.Array:
            before = table.at[commits.worker].get(mode="fill", fill_value=0)  # of nobody: 0
            return jnp.where(first.reshape(-1, *[1] * (c.ndim - 1)), 0, before) + c

        added = jax.vmap(lambda each: method.decode(each, center))(code)
        estimates = jax.tree.map(estimate, state.estimates, added)
        inner = server.update(commits._replace(message=estimates), state.rule, center)
        table = jax.tree.map(lambda t, e: t.at[commits.worker].set(e, mode="drop"), state.estimates, estimates)
        return inner._replace(state=Receiver(inner.state, table), norm=norms(estimates))

    inside = worker.steps.within(lambda state: state.rule)
    sender = worker._replace(commit=commit, adopt=adopt, init=init, rejoin=rejoin, steps=inside, sends="encoded")
    return optimizer.wrapped(ServerRule(receive, update), worker=sender)


def momentum_of(settings: Mapping[str, Any]) -> float:
    """Return μ of settings; EF21 has none."""
    return settings["momentum"] if settings["name"] == "ef21_sgdm" else 0.0

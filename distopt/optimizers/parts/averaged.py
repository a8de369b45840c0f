"""An average of the center over the updates, beside the rules of any optimizer; it is evaluated, and never sent.

    ema:      ē ← βᵐ ē + (1 − βᵐ) θ̃,       m the local steps in the commits of an update
    polyak:   ē ← ē + (θ̃ − ē) / (t + 1),    the mean of θ̃₀, …, θ̃ₜ

Both begin at θ̃₀. As β counts steps, the number of workers and the window do not change over how much training `ema`
averages. It costs the server a copy of the parameters. Of an optimizer that evaluates something else than the center,
as `Result` says, that is averaged.

Sources: B. Polyak, A. Juditsky, "Acceleration of Stochastic Approximation by Averaging", 1992. The moving average has
no single source.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.rules import NOBODY, Commits, DistributedOptimizer, Params, State, Update

KINDS = ("ema", "polyak")


class Averaged(NamedTuple):
    """State of a server that averages."""

    rule: State
    average: Params  # ē
    updates: jax.Array  # t, int32, shape ()


def averaged(optimizer: DistributedOptimizer, kind: str, decay: float) -> DistributedOptimizer:
    """Return the optimizer with an average of its center.

    Args:
        optimizer: any with a server, but for an ensemble.
        kind: `ema` or `polyak`.
        decay: 0 ≤ β < 1 of `ema`.

    Raises:
        ValueError: nobody has a center to average.
    """
    server, result = optimizer.server, optimizer.result
    if result and result.members:
        raise ValueError("it evaluates an ensemble, and no center")

    def init(center: Params, workers: int) -> State:
        return Averaged(server.init(center, workers), jax.tree.map(jnp.copy, center), jnp.zeros((), jnp.int32))

    def update(commits: Commits, state: State, center: Params) -> Update:
        inner = server.update(commits, state.rule, center)
        point = inner.center if result is None else result.of(inner.state)
        counts = jnp.any(commits.worker != NOBODY).astype(jnp.int32)  # 0 if nobody commits
        updates = state.updates + counts
        if kind == "ema":
            steps = jnp.sum(jnp.where(commits.worker == NOBODY, 0, commits.steps))
            share = 1 - jnp.float32(decay) ** steps
        else:
            share = counts / (updates + 1)
        average = jax.tree.map(lambda e, c: e + (share * (c - e)).astype(e.dtype), state.average, point)
        return inner._replace(state=Averaged(inner.state, average, updates))

    return optimizer.wrapped(server.around(init, update), average=lambda state: state.average)

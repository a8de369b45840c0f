"""Gradient tracking: a second vector is averaged with neighbours as well, and follows the mean update of all workers.

    vᵏ ← ṽᵏ + uᵏ − uᵏ of the window before
    θᵏ ← Σⱼ Wₖⱼ (θʲ + vʲ)
    ṽᵏ ← Σⱼ Wₖⱼ vʲ
    ṽ = u = 0 at first

The window's update uᵏ is not applied; v takes its place. With SGD and a window of 1 v is −η times the tracked gradient:
θ ← W (θ − η y), y ← W y + g(t+1) − g(t), y(0) = g(0). Both vectors travel in one message, and parameters are combined
after they are adapted (ATC), the tracked vector before (CTA).

With a constant rate and exact gradients a window of 1 ends at the optimum of the mean loss. Where W averages over
everybody, it is `averaging`, at every step. A worker that is done takes its v along: Σ v of the others is then Σ u of
the others, and u − v of its last window, in every round that follows.

Family: decentralized.
Use: Gossip on non-IID data, also on changing graphs, with twice the traffic of `dpsgd`.
Source: A. Nedić, A. Olshevsky, W. Shi, "Achieving Geometric Convergence for Distributed Optimization over
Time-Varying Graphs", 2017 (arXiv:1607.03218), and the examples of Bluefog, both with CTA for both vectors; updates
instead of gradients as in epfml/relaysgd.
Differences: ATC for both vectors needs two exchanges per step, one after the other, and CTA for both is stable only
with smaller rates.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.parts import in_rounds, zeros
from distopt.rules import DistributedOptimizer, Message, Params, Reply, State, Window, WorkerRule


class Tracked(NamedTuple):
    """State of a worker."""

    mean: Params  # ṽᵏ, what has been mixed; v itself on the way
    last: Params  # uᵏ of the window before


class Moved(NamedTuple):
    """Message and reply: parameters and the tracked vector, both mixed."""

    params: Params  # θᵏ + vᵏ
    mean: Params  # vᵏ


def _init(params: Params) -> Tracked:
    return Tracked(zeros(params), zeros(params))


def _commit(window: Window, state: Tracked) -> tuple[Message, State]:
    update = jax.tree.map(jnp.subtract, window.end, window.start)
    v = jax.tree.map(lambda mean, new, old: mean + (new - old), state.mean, update, state.last)
    return Moved(jax.tree.map(jnp.add, window.start, v), v), Tracked(v, update)


def _adopt(reply: Reply, window: Window, state: Tracked) -> tuple[Params, State]:
    del window
    return reply.params, state._replace(mean=reply.mean)


def gradient_tracking() -> DistributedOptimizer:
    """Build gradient tracking."""
    biased = "its share stays in the tracked gradient, which biases every later round"
    return in_rounds(WorkerRule(_commit, _adopt, _init))._replace(after_loss=biased)

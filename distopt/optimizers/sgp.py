"""Stochastic gradient push: gossip along directed edges, with push-sum weights that remove the bias of unequal degrees.

    xᵏ ← Σⱼ Pₖⱼ (xʲ + uʲ)
    wᵏ ← Σⱼ Pₖⱼ wʲ
    θᵏ = xᵏ / wᵏ
    w = 1 and x = θ at first

The window's update uᵏ is computed at θᵏ, and added to x as it is. P is column-stochastic: a worker sends equal shares
of what it has to those who hear it and to itself. w makes up for what a worker hears more or less than others, and is 1
for ever where the rows of P sum to 1 as well; with `overlap=0` it is then `dpsgd` in the order `atc`.

    overlap = V > 0:   a worker keeps its own share at once,
                       and receives what its neighbours sent V rounds ago

It then waits for nobody who is at most V rounds behind. This is overlap SGP (OSGP). In the first V rounds nothing
arrives, so w falls to Pₖₖ to the power V and the steps of θ = x / w grow by as much: keep V small on dense graphs.

Counting what is in flight, Σ x changes by the u alone and Σ w stays n, so θ moves at the nominal learning rate. When a
worker has finished, its x and w leave both sums, and the others converge to the ratio of what remains.

Family: decentralized.
Use: Gossip on directed or changing graphs, with as little as one message per worker and round.
Source: M. Assran, N. Loizou, N. Ballas, M. Rabbat, "Stochastic Gradient Push for Distributed Deep Learning", 2019
(arXiv:1811.10792); the form of the delay as `synch_freq` in their code, `gossip/distributed.py`.
Differences: every message is heard exactly V rounds late; there `synch_freq` is for how many updates a worker does not
block. w is always sent. `topology=one_peer` goes in one direction, with the shifts 1, 2, 4, … in turn. With overlap, a
worker mixes a received message in after it sends, and their code before; in a test on quadratics the final weights
differ by 17 %.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.parts import in_rounds
from distopt.rules import DistributedOptimizer, Message, Params, Reply, State, Window, WorkerRule, any_graph
from distopt.settings import require_whole


class Pushed(NamedTuple):
    """Message, reply and state of a worker."""

    x: Params
    w: jax.Array  # float32, shape ()


def _init(params: Params) -> Pushed:
    return Pushed(params, jnp.ones(()))


def _commit(window: Window, state: Pushed) -> tuple[Message, State]:
    x = jax.tree.map(lambda x, end, start: x + (end - start), state.x, window.end, window.start)
    return Pushed(x, state.w), state


def _adopt(reply: Reply, window: Window, state: Pushed) -> tuple[Params, State]:
    del window, state
    return jax.tree.map(lambda x: (x / reply.w).astype(x.dtype), reply.x), reply


def sgp(*, overlap: int) -> DistributedOptimizer:
    """Build stochastic gradient push.

    Args:
        overlap: V ≥ 0, rounds after which a message is heard.
    """
    require_whole("overlap", overlap, least=0)
    return in_rounds(WorkerRule(_commit, _adopt, _init), lag=overlap, needs=any_graph, push_sum=True)

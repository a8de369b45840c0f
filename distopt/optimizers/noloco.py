"""NoLoCo: DiLoCo whose outer step averages over a random pair instead of over everybody.

    mᵏ ← μ mᵏ + ηₒ Σⱼ Wₖⱼ Δʲ + ηₒ (Σⱼ Wₖⱼ φʲ − φᵏ)
    φᵏ ← φᵏ + mᵏ
    θᵏ = φᵏ

φᵏ is worker k's slow copy, where its window begins, and Δᵏ what the window adds to it. With `topology=pairs` W averages
over pairs that are drawn anew in each round. Any other graph may take their place, with its weights. Where W averages
over everybody, this is `diloco` with heavy ball momentum. Each worker keeps its own momentum.

Family: decentralized.
Use: DiLoCo's slow links, if even a rare all-reduce over all workers takes too long.
Example: local=adam
Source: J. Kolehmainen et al., "NoLoCo: No-all-reduce Low Communication Training Method for Large Models", 2025
(arXiv:2506.10911); as in the code of gensyn-ai/noloco, `sparse_optimizer_c.py`.
Differences: the form is that of the code, with one ηₒ for both terms and no look-ahead. Like that code, a worker sends
both φ and Δ, although only their sum is used.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.parts import commit_delta, in_rounds, zeros
from distopt.rules import DistributedOptimizer, Message, Params, Reply, State, Window, WorkerRule
from distopt.settings import require_number


class Slow(NamedTuple):
    """Message and reply."""

    delta: Params  # Δᵏ
    slow: Params  # φᵏ


def _commit(window: Window, momentum: State) -> tuple[Message, State]:
    delta, momentum = commit_delta(window, momentum)
    return Slow(delta, window.start), momentum


def noloco(*, learning_rate: float, momentum: float) -> DistributedOptimizer:
    """Build NoLoCo.

    Args:
        learning_rate: ηₒ > 0, the learning rate of the outer step.
        momentum: 0 ≤ μ < 1.
    """
    require_number("learning_rate", learning_rate)
    require_number("momentum", momentum, positive=False, most=1, below=True)

    def adopt(reply: Reply, window: Window, before: State) -> tuple[Params, State]:
        def step(m: jax.Array, delta: jax.Array, mean: jax.Array, slow: jax.Array) -> jax.Array:
            return momentum * m + learning_rate * (delta + (mean - slow))

        after = jax.tree.map(step, before, reply.delta, reply.slow, window.start)
        return jax.tree.map(jnp.add, window.start, after), after

    return in_rounds(WorkerRule(_commit, adopt, zeros))

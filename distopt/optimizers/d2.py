"""D²: averaging with neighbours, and a correction that removes the bias that unequal data leave in D-PSGD.

    θᵏ ← Σⱼ Wₖⱼ (θʲ + uʲ + cʲ)
    cᵏ ← θᵏ − (end of the window, θᵏ + uᵏ before the exchange)
    cᵏ = 0 at first

For u = −η g this is θ(t+1) = W (2θ(t) − θ(t−1) − η g(t) + η g(t−1)). With a constant rate and exact gradients a window
of 1 ends at the optimum of the mean loss. Where W averages over everybody, it is `averaging`.

W must be symmetric, the same in each round, and its smallest eigenvalue at least −1/3, or c grows. A ring of even
length is on that bound, and runs with a warning: one oscillation of c is then damped only by the curvature of the loss.
`exact_diffusion` takes other graphs.

A worker that is done takes its c along. The c of the others then sum to −c of that worker, and their mean moves by this
share in each round as well; where corrections have settled, −c is the update that the worker made last.

Family: decentralized.
Use: Gossip on non-IID data, with the traffic of `dpsgd`.
Source: H. Tang, X. Lian, M. Yan, C. Zhang, J. Liu, "D²: Decentralized Training over Decentralized Data", 2018
(arXiv:1803.07068); in this form, for any local method, as `d2` in the code of epfml/relaysgd.
Differences: the correction keeps updates instead of gradients, so a rate that changes is taken as it was.
"""

import jax
import jax.numpy as jnp

from distopt.optimizers.parts import graphs, in_rounds, zeros
from distopt.rules import DistributedOptimizer, Message, Params, Reply, State, Window, WorkerRule

UNBALANCED = "the corrections of the others no longer sum to zero, which biases every later round"


def commit_corrected(window: Window, c: State) -> tuple[Message, State]:
    """Send where the window ended, corrected: θᵏ + uᵏ + cᵏ."""
    return jax.tree.map(jnp.add, window.end, c), c


def correction(params: Params, window: Window) -> State:
    """Return the next c: by how much the exchange moved the worker."""
    return jax.tree.map(jnp.subtract, params, window.end)


def _adopt(reply: Reply, window: Window, c: State) -> tuple[Params, State]:
    del c
    return reply, correction(reply, window)


def d2() -> DistributedOptimizer:
    """Build D²."""
    worker = WorkerRule(commit_corrected, _adopt, zeros, sends="parameters")
    rules = in_rounds(worker, needs=graphs.above_a_third, doubts=graphs.warn_at_a_third)
    return rules._replace(after_loss=UNBALANCED)

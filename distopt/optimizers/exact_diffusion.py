"""Exact diffusion: D² with half of the weight on the worker itself, which takes every graph.

    mᵏ = θᵏ + uᵏ + cᵏ      cᵏ = 0 at first
    θᵏ ← ½ (mᵏ + Σⱼ Wₖⱼ mʲ)
    cᵏ ← θᵏ − (θᵏ + uᵏ before the exchange)

This is `d2` with (I + W) / 2 instead of W, whose eigenvalues are not negative where W is symmetric. With a constant
rate and exact gradients a window of 1 ends at the optimum of the mean loss. A worker that is done takes its c along, as
in `d2`.

Family: decentralized.
Use: Gossip on non-IID data, on graphs that `d2` refuses.
Source: K. Yuan, B. Ying, X. Zhao, A. H. Sayed, "Exact Diffusion for Distributed Optimization and Learning", 2017
(arXiv:1702.05122); as in the examples of Bluefog.
Differences: the correction keeps updates instead of gradients. Directed graphs and graphs that change from round to
round are not refused; tests reach the optimum of a quadratic on such graphs, which is no proof.
"""

import jax

from distopt.optimizers.d2 import UNBALANCED, commit_corrected, correction
from distopt.optimizers.parts import in_rounds, zeros
from distopt.rules import DistributedOptimizer, Params, Reply, State, Window, WorkerRule


def _adopt(reply: Reply, window: Window, c: State) -> tuple[Params, State]:
    params = jax.tree.map(lambda end, c, mixed: (end + c + mixed) / 2, window.end, c, reply)
    return params, correction(params, window)


def exact_diffusion() -> DistributedOptimizer:
    """Build exact diffusion."""
    return in_rounds(WorkerRule(commit_corrected, _adopt, zeros, sends="parameters"))._replace(after_loss=UNBALANCED)

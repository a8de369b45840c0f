"""D-PSGD: every worker takes its steps and averages with its neighbours only.

    combine after the steps (`atc`):   θᵏ ← Σⱼ Wₖⱼ (θʲ + Δʲ)
    combine before them (`cta`):       θᵏ ← Σⱼ Wₖⱼ θʲ + Δᵏ

Δᵏ is what worker k's window adds. With a constant rate and unequal data neither form ends at the optimum of the mean
loss. Where W averages over everybody, `atc` is `averaging`; `cta` is not, because replicas differ by their last steps.

Family: decentralized.
Use: The baseline of training without a server. A worker's traffic depends only on its number of neighbours.
Source: X. Lian et al., "Can Decentralized Algorithms Outperform Centralized Algorithms?", 2017 (arXiv:1705.09056); the
orders as in Bluefog, `torch/optimizers.py`.
"""

import jax

from distopt.optimizers.parts import PARAMETERS, in_rounds
from distopt.rules import DistributedOptimizer, Message, Params, Reply, State, Window, WorkerRule
from distopt.settings import require_choice


def _commit_start(window: Window, state: State) -> tuple[Message, State]:
    """Send where the window began."""
    return window.start, state


def _adopt_and_add(reply: Reply, window: Window, state: State) -> tuple[Params, State]:
    """Add what the window did to the mixed parameters."""
    return jax.tree.map(lambda mixed, end, start: mixed + (end - start), reply, window.end, window.start), state


ORDERS = {"atc": PARAMETERS, "cta": WorkerRule(_commit_start, _adopt_and_add)}


def dpsgd(*, order: str) -> DistributedOptimizer:
    """Build D-PSGD.

    Args:
        order: `atc` or `cta`.
    """
    return in_rounds(require_choice("order", order, ORDERS))

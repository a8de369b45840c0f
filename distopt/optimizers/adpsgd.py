"""AD-PSGD: a worker that finished a window averages with one random neighbour, which does not stop for it.

    its steps last (`paper`):   θᵏ, θʲ ← (θᵏ + θʲ) / 2,          then θᵏ ← θᵏ + Δᵏ
    its steps first (`code`):   θᵏ ← θᵏ + Δᵏ,   then θᵏ, θʲ ← (θᵏ + θʲ) / 2

Δᵏ is what the window added to the θᵏ that it began with, which others may have averaged with meanwhile: the column
`staleness` counts these meetings. The neighbour, the column `partner`, is drawn from (seed, worker, window).

Family: decentralized.
Use: Training without a server, on workers of unequal speeds.
Source: X. Lian, W. Zhang, C. Zhang, J. Liu, "Asynchronous Decentralized Parallel Stochastic Gradient Descent", 2018
(arXiv:1710.06952); the other order as in the code of M. Assran et al. for stochastic gradient push, there
`gossip/ad_psgd.py`.
Differences: one meeting per window. In that code a process of its own averages all the time, also between gradients.
Momentum stays with its worker, as there.
"""

import jax

from distopt.optimizers.parts import DELTA, in_meetings
from distopt.rules import DistributedOptimizer, Message, Params
from distopt.settings import require_choice


def _paper(mine: Params, theirs: Params, delta: Message, share: jax.Array) -> tuple[Params, Params]:
    mean = _mean(mine, theirs, share)
    return jax.tree.map(lambda a, d: a + d, mean, delta), mean


def _code(mine: Params, theirs: Params, delta: Message, share: jax.Array) -> tuple[Params, Params]:
    mean = _mean(jax.tree.map(lambda a, d: a + d, mine, delta), theirs, share)
    return mean, mean


def _mean(a: Params, b: Params, share: jax.Array) -> Params:
    return jax.tree.map(lambda a, b: ((1 - share) * a + share * b).astype(a.dtype), a, b)


ORDERS = {"paper": _paper, "code": _code}


def adpsgd(*, order: str) -> DistributedOptimizer:
    """Build AD-PSGD.

    Args:
        order: `paper` or `code`.
    """
    rules = in_meetings(DELTA._replace(sends=None), require_choice("order", order, ORDERS))
    return rules._replace(after_loss="its last replica stays in the evaluated mean")

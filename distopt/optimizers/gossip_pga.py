"""Gossip-PGA: D-PSGD in which, every H rounds, everybody averages with everybody.

    rounds H, 2H, …:   θᵏ ← (1/n) Σⱼ (θʲ + uʲ)
    other rounds:      θᵏ ← Σⱼ Wₖⱼ (θʲ + uʲ)

H = null is `dpsgd` in the order `atc`.

Family: decentralized.
Use: Large, sparse graphs, on which gossip alone lets the workers drift apart.
Source: Y. Chen, K. Yuan, Y. Zhang, P. Pan, Y. Xu, W. Yin, "Accelerating Gossip SGD with Periodic Global Averaging",
2021 (arXiv:2105.09080).
Differences: H does not adapt. In the exact rounds every worker sends to every other one: n − 1 messages, not those of
an all-reduce.
"""

from distopt.optimizers.parts import PARAMETERS, in_rounds
from distopt.rules import DistributedOptimizer
from distopt.settings import require_whole


def gossip_pga(*, period: int | None) -> DistributedOptimizer:
    """Build Gossip-PGA.

    Args:
        period: H ≥ 1, rounds between two exact averages; None: there is none.
    """
    require_whole("period", period, optional=True)
    return in_rounds(PARAMETERS, whole=period)

"""DiLoCo: workers train by themselves for a long window; their mean update is a gradient for Nesterov momentum.

    P = −(1/n) Σₖ Δθᵏ
    v ← μ v + P
    θ̃ ← θ̃ − ηₛ (P + μ v)
    θᵏ ← θ̃

Family: local steps.
Use: Long training over slow links, such as that of language models across data centers.
Example: local=adamw
Source: A. Douillard et al., "DiLoCo: Distributed Low-Communication Training of Language Models", 2023
(arXiv:2311.08105), algorithm 1.
Differences: the paper's inner optimizer is AdamW with 500 steps per window (`local=adamw optimizer.window=500`), whose
states stay with the workers (`local.on_pull=keep`). Nesterov momentum has the form of PyTorch and optax.
"""

import optax

from distopt.declarations import elementwise
from distopt.optimizers.parts import DELTA, additive, mean
from distopt.rules import BARRIER, DistributedOptimizer
from distopt.settings import require_number


def diloco(*, learning_rate: float, momentum: float) -> DistributedOptimizer:
    """Build DiLoCo.

    Args:
        learning_rate: ηₛ > 0, the learning rate of the outer optimizer.
        momentum: 0 ≤ μ < 1, the momentum of the outer optimizer.
    """
    require_number("learning_rate", learning_rate)
    require_number("momentum", momentum, positive=False, most=1, below=True)
    outer = optax.chain(optax.trace(momentum, nesterov=True), optax.scale(learning_rate))
    return DistributedOptimizer(DELTA, additive(elementwise(outer), mean), BARRIER)

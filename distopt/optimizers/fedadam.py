"""FedAdam: `fedopt` with Adam at the server, local SGD, and clients weighted by their samples.

    Δ = Σₖ nₖ Δθᵏ / Σₖ nₖ
    m ← β₁ m + (1 − β₁) Δ
    v ← β₂ v + (1 − β₂) Δ²
    θ̃ ← θ̃ + ηₛ m / (√v + ε)

Family: federated.
Use: Federated tasks on which adaptive optimizers beat SGD, such as language models. Clients need no state.
Source: S. Reddi et al., "Adaptive Federated Optimization", 2021 (arXiv:2003.00295).
Differences: as for `fedopt`.
"""

from collections.abc import Mapping
from typing import Any

from distopt.optimizers.fedopt import fedopt
from distopt.rules import DistributedOptimizer


def fedadam(*, server: Mapping[str, Any]) -> DistributedOptimizer:
    """Build FedAdam.

    Args:
        server: as in `fedopt`, without `name`.
    """
    return fedopt(server={**server, "name": "adam"})

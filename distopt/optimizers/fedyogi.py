"""FedYogi: `fedopt` with Yogi at the server, local SGD, and clients weighted by their samples.

    Δ = Σₖ nₖ Δθᵏ / Σₖ nₖ
    m ← β₁ m + (1 − β₁) Δ
    v ← v − (1 − β₂) Δ² sign(v − Δ²)
    θ̃ ← θ̃ + ηₛ m / (√v + ε)

Family: federated.
Use: The same tasks as `fedadam`. Its second moment changes more slowly, and so does the effective learning rate.
Source: S. Reddi et al., "Adaptive Federated Optimization", 2021 (arXiv:2003.00295).
Differences: as for `fedopt`.
"""

from collections.abc import Mapping
from typing import Any

from distopt.optimizers.fedopt import fedopt
from distopt.rules import DistributedOptimizer


def fedyogi(*, server: Mapping[str, Any]) -> DistributedOptimizer:
    """Build FedYogi.

    Args:
        server: as in `fedopt`, without `name`.
    """
    return fedopt(server={**server, "name": "yogi"})

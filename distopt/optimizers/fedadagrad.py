"""FedAdagrad: `fedopt` with Adagrad at the server, local SGD, and clients weighted by their samples.

    Δ = Σₖ nₖ Δθᵏ / Σₖ nₖ
    m ← β₁ m + (1 − β₁) Δ
    v ← v + Δ²
    θ̃ ← θ̃ + ηₛ m / (√v + ε)

Family: federated.
Use: Federated tasks with sparse gradients. The server's effective learning rate can only fall.
Source: S. Reddi et al., "Adaptive Federated Optimization", 2021 (arXiv:2003.00295).
Differences: as for `fedopt`.
"""

from collections.abc import Mapping
from typing import Any

from distopt.optimizers.fedopt import fedopt
from distopt.rules import DistributedOptimizer


def fedadagrad(*, server: Mapping[str, Any]) -> DistributedOptimizer:
    """Build FedAdagrad.

    Args:
        server: as in `fedopt`, without `name` and `b2`.
    """
    return fedopt(server={**server, "name": "adagrad", "b2": 0.0})

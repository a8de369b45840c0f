"""FedProx: model averaging whose workers are drawn back to the center, so that they do not drift to their own minima.

    local steps on   L(θ) + (μ/2) ‖θ − θ̃‖²,   with θ̃ from the window's start
    θ̃ ← (1/n) Σₖ θᵏ
    θᵏ ← θ̃

The larger μ, the nearer the workers stay and the nearer the center comes to the minimum of Σ fᵏ, but the slower it
moves; for any μ and a window of more than one step a distance remains.

Family: federated.
Use: Limiting client drift on non-IID data, without client state or extra traffic.
Source: T. Li et al., "Federated Optimization in Heterogeneous Networks", 2020 (arXiv:1812.06127).
Differences: every client of a round takes all its steps. Sampling and weights are those of the group `clients`. The
recorded loss is L alone.
"""

from distopt.optimizers.averaging import averaging
from distopt.optimizers.parts import drawn_back
from distopt.rules import DistributedOptimizer
from distopt.settings import require_number


def fedprox(*, proximal: float) -> DistributedOptimizer:
    """Build FedProx with a barrier at the end of every window.

    Args:
        proximal: μ ≥ 0, how strongly local steps are drawn back to the start of the window.
    """
    require_number("proximal", proximal, positive=False)
    averages = averaging()
    return averages._replace(worker=averages.worker._replace(steps=drawn_back(proximal)))

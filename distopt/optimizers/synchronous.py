"""Synchronous data-parallel SGD: the mean of all workers' gradients, one optimizer at the server.

    gᵏ = the gradient of worker k's batch at θ̃
    θ̃ ← θ̃ + U(θ̃, (1/n) Σₖ gᵏ)

With a window of λ > 1 each worker averages λ batches at the same θ̃ before it commits, as if its batch were λ times as
large.

Family: synchronous.
Use: Fast networks with equally fast workers. It is what PyTorch's DDP computes, and the baseline of most comparisons.
Source: J. Chen et al., "Revisiting Distributed Synchronous SGD", 2016 (arXiv:1604.00981); Hermans 2017
(https://cds.cern.ch/record/2276711), section 1.2 (figure 1.3).
Differences: the gradients are averaged, not summed; the inner optimizer (`local=`) runs at the server, on the mean
gradient.
"""

import optax

from distopt.optimizers.parts import GRADIENT, additive, mean
from distopt.rules import BARRIER, DistributedOptimizer


def synchronous(*, local: optax.GradientTransformation) -> DistributedOptimizer:
    """Build synchronous SGD.

    Args:
        local: the configured inner optimizer, here applied by the server to the mean gradient.
    """
    return DistributedOptimizer(GRADIENT, additive(local, mean), BARRIER)

"""FedAvg, federated averaging: clients take local SGD steps, and the server averages them by their numbers of samples.

    θ̃ ← θ̃ + Σₖ nₖ Δθᵏ / Σₖ nₖ      over the clients k of the round
    θᵏ ← θ̃

The paper's C, E and B are `clients.share`, `clients.epochs` and `batch_size`. With equal shards and all clients it is
`averaging`, but it sends updates, which can be compressed.

Family: federated.
Use: The baseline of federated learning, with sampled clients that hold unequal amounts of data.
Source: H. B. McMahan et al., "Communication-Efficient Learning of Deep Networks from Decentralized Data", 2017
(arXiv:1602.05629), algorithm 1.
Differences: without `clients.epochs` every client takes `window` steps. Batches are always full: the last one of a
round is filled up from another shuffle of the client's samples. A share that selects nobody is refused, not raised to
one client.
"""

from distopt.optimizers.parts import DELTA, additive, mean
from distopt.rules import BARRIER, DistributedOptimizer


def fedavg() -> DistributedOptimizer:
    """Build FedAvg; the group `clients` puts the weights around its mean."""
    return DistributedOptimizer(DELTA, additive(fold=mean), BARRIER)

"""FedBuff, buffered asynchronous aggregation: the center moves by the mean of every K commits, and no worker waits.

    every commit:   B ← B + Δθᵏ / (1 + τ)ᵃ
    K-th commit:    θ̃ ← θ̃ + ηₛ B / K,   B ← 0
    then, at once:  θᵏ ← θ̃

τ counts moves of the center since the worker's last reply (column `delay`); the column `staleness` counts commits. K
updates are one move.

With `clients.share`, the paper's concurrency is that share of `workers`.

K = n with workers in lock step is model averaging in the first round only. No worker waits for the end of a round: the
first n − 1 committers go on from the center before its move, so that from then on n − 1 of n commits are one move late
(τ = 1).

Family: buffered.
Use: Federated training with many concurrent clients, where rounds would wait for stragglers.
Source: J. Nguyen et al., "Federated Learning with Buffered Asynchronous Aggregation", 2022 (arXiv:2106.06639).
Differences: FLSim adds the sum instead of the mean by default and normalizes the weights so that a fresh commit counts
more than once. Secure aggregation is left out.
"""

from distopt.optimizers.parts import buffered
from distopt.rules import DistributedOptimizer
from distopt.settings import require_number, require_whole


def fedbuff(*, buffer: int, learning_rate: float, exponent: float) -> DistributedOptimizer:
    """Build FedBuff.

    Args:
        buffer: K ≥ 1, commits per move of the center.
        learning_rate: ηₛ > 0, the learning rate of the server.
        exponent: a ≥ 0 of the staleness weight; 0 weights all commits equally.
    """
    require_whole("buffer", buffer)
    require_number("learning_rate", learning_rate)
    require_number("exponent", exponent, positive=False)
    return buffered(buffer, lambda delay: (1.0 + delay) ** -exponent, learning_rate)

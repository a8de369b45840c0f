"""Model averaging: workers train by themselves for a window, then all continue from the mean.

    θ̃ ← (1/n) Σₖ θᵏ
    θᵏ ← θ̃

Unequal shards count by their samples, as in `fedavg`.

Family: local steps.
Use: Networks that are too slow to average gradients after every step.
Source: S. U. Stich, "Local SGD Converges Fast and Communicates Little", 2019 (arXiv:1805.09767); Hermans 2017
(https://cds.cern.ch/record/2276711), equations 2.2 and 2.3, algorithm 3.
Differences: only parameters are averaged: at every pull a worker's local optimizer keeps or resets its state
(`local.on_pull`); the states are not averaged.
"""

from distopt.optimizers.parts import PARAMETERS, mean, stateless
from distopt.rules import BARRIER, Commits, DistributedOptimizer, Params, ServerRule, State, Update


def averaging() -> DistributedOptimizer:
    """Build model averaging with a barrier at the end of every window."""

    def update(commits: Commits, state: State, center: Params) -> Update:
        del center
        return Update(mean(commits.message), state)

    return DistributedOptimizer(
        PARAMETERS, ServerRule(stateless, update).declare(mean_only=True, elementwise=True), BARRIER
    )

"""FedNova: each client's update is normalized by its number of local steps before the server averages them.

    ā = (1/n) Σₖ aᵏ
    θ̃ ← θ̃ + ā (1/n) Σₖ Δθᵏ / aᵏ
    θᵏ ← θ̃

aᵏ is how much a window of λₖ steps weighs the gradients along it: λₖ for plain SGD, and for SGD with momentum ρ that
starts from zero

    aᵏ = Σᵢ₌₁^λₖ (1 − ρⁱ) / (1 − ρ)

Plain averaging of unequal windows minimizes Σ λₖ fᵏ: those who do more count more. The drift within windows stays (see
`scaffold`).

`dynamic` gives slower workers shorter windows, λₖ = max(1, ⌊λ vₖ / max v⌋) with vₖ their local steps per second, so
that all reach the barrier at about the same time.

Family: federated.
Use: Clients that take different numbers of local steps, because their speeds or amounts of data differ.
Example: cluster=heterogeneous
Source: J. Wang et al., "Tackling the Objective Inconsistency Problem in Heterogeneous Federated Optimization", 2020
(arXiv:2007.07481), and its code.
Differences: the share of a client's samples takes the place of 1/n, unless `clients.weighting=equal`. An inner
optimizer with momentum gets `local.on_pull=reset`, as the authors' code clears momentum at every average. The form for
a proximal term is left out.
"""

import jax
import jax.numpy as jnp

from distopt.optimizers.async_diloco import proportional
from distopt.optimizers.parts import DELTA, stateless, weighted_sum
from distopt.rules import BARRIER, Commits, DistributedOptimizer, Planned, ServerRule, State, Steps, Update
from distopt.settings import require_flag, require_number


def fednova(*, momentum: float, dynamic: bool) -> DistributedOptimizer:
    """Build FedNova with a barrier at the end of every window.

    Args:
        momentum: 0 ≤ ρ < 1, the momentum of the inner optimizer; 0: plain SGD.
        dynamic: give slower workers shorter windows; λ is then the window of the fastest worker.
    """
    require_number("momentum", momentum, positive=False, most=1, below=True)
    require_flag("dynamic", dynamic)

    def weight(steps: jax.Array) -> jax.Array:
        """Return a of windows of these lengths."""
        steps = steps.astype(jnp.result_type(float))
        return (steps - momentum * (1 - momentum**steps) / (1 - momentum)) / (1 - momentum)

    def update(commits: Commits, state: State, center: jax.Array) -> Update:
        a = weight(commits.steps)
        p = None if commits.share is None else commits.share / jnp.sum(commits.share)
        step = weighted_sum(jnp.mean(a) / (a * len(a)) if p is None else jnp.sum(p * a) * p / a, commits.message)
        return Update(jax.tree.map(jnp.add, center, step), state)

    worker = DELTA._replace(steps=Steps(until=Planned(proportional))) if dynamic else DELTA
    server = ServerRule(stateless, update).declare(mean_only=False, elementwise=True)
    return DistributedOptimizer(worker, server, BARRIER, weighs=True, inner_momentum=momentum)

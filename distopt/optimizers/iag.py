"""IAG, incremental aggregated gradient: every step takes the mean of the last gradients of all workers.

    Gᵏ ← g
    θ̃ ← θ̃ + U(θ̃, (1/n) Σⱼ Gʲ)
    θᵏ ← θ̃

g is worker k's gradient at the center that it pulled, or with a window of λ > 1 the mean gradient of λ batches there;
Gʲ is the last one of worker j, zero before its first. Every step weighs all workers alike, however often they commit:
where gradients are exact, the only point that does not move is the minimum of Σ fᵏ.

The price: n copies of the parameters at the server, and a gradient of a slow worker that is applied at every update
until the next one arrives, which bounds the learning rate. A worker that is lost, or whose own budget has ended, leaves
its last gradient in the table. It pulls the center until `forget_after`.

Family: asynchronous on non-IID data.
Use: Removing the bias towards fast workers' data, if the server can store a gradient for each worker.
Source: D. Blatt, A. O. Hero, H. Gauchman, "A Convergent Incremental Gradient Method with a Constant Step Size", 2007
(https://doi.org/10.1137/040615961), where workers take turns; public code of comparisons of asynchronous methods has
the same with any order (IA²SGD).
Differences: the inner optimizer (`local=`) runs at the server on the mean. The table starts with zeros. The outside
code below waits for every worker's first gradient instead; on quadratics the final weights differ by 5.7 %.
"""

import optax

from distopt.declarations import is_elementwise
from distopt.optimizers.parts import GRADIENT
from distopt.optimizers.parts.table import LASTING, UNLESS, Table
from distopt.rules import Commits, DistributedOptimizer, Params, ServerRule, State, Update
from distopt.settings import require_whole


def iag(*, local: optax.GradientTransformation, forget_after: int | None) -> DistributedOptimizer:
    """Build incremental aggregated gradient.

    Args:
        local: the configured inner optimizer, here applied by the server to the mean of the table.
        forget_after: A ≥ 1, updates after which the row of a worker that commits no more counts as zero; None: never.
            If it is less than the updates between two commits of the slowest worker, the data of this one count less.
    """
    require_whole("forget_after", forget_after, optional=True)

    def init(center: Params, workers: int) -> State:
        return local.init(center), Table.empty(center, workers)

    def update(commits: Commits, state: State, center: Params) -> Update:
        optimizer, table = state
        table, _ = table.put(commits, forget_after)
        step, optimizer = local.update(table.mean, optimizer, center)
        return Update(optax.apply_updates(center, step), (optimizer, table))

    return DistributedOptimizer(
        GRADIENT,
        ServerRule(init, update).declare(mean_only=False, elementwise=is_elementwise(local)),
        after_loss=None if forget_after else LASTING + UNLESS,
    ).declare_per_client(True)

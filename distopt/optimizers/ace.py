"""ACE, all-client engagement: every commit moves the center by the mean of the last updates of all workers.

    Dᵏ ← Δθᵏ
    θ̃ ← θ̃ + ηₛ (1/n) Σⱼ Dʲ
    θᵏ ← θ̃

It is `iag` with the local updates of a window in place of gradients: n commits move the center about as far as those
of `downpour`, but all workers count alike, however often they commit. Dʲ is zero before worker j's first commit. Where
workers take several local steps, the center ends where `averaging` does, between the minima of the fᵏ and not at that
of their sum: the windows' drift stays.

With `forget_after` only updates that are not too old count (ACED). Without it a worker that is lost, or whose budget
has ended, leaves its last update in the table, and it moves the center for ever.

Family: asynchronous on non-IID data.
Use: Removing the bias towards fast workers' data when workers take local steps.
Source: X. Chang et al., "Mitigating Participation Imbalance Bias in Asynchronous Federated Learning", 2025
(arXiv:2511.19066).
Differences: the method follows descriptions of the paper, and was not compared with its text. That includes ACED's rule
for what is too old; here it is an age in updates, and a row that is too old counts as zero, with the mean still over n.
"""

import jax

from distopt.optimizers.parts import DELTA
from distopt.optimizers.parts.table import LASTING, UNLESS, Table
from distopt.rules import Commits, DistributedOptimizer, Params, ServerRule, Update
from distopt.settings import require_number, require_whole


def ace(*, learning_rate: float, forget_after: int | None) -> DistributedOptimizer:
    """Build all-client engagement.

    Args:
        learning_rate: ηₛ > 0, the learning rate of the server.
        forget_after: A ≥ 1, updates after which the row of a worker that commits no more counts as zero; None: never.
            If it is less than the updates between two commits of the slowest worker, the data of this one count less.
    """
    require_number("learning_rate", learning_rate)
    require_whole("forget_after", forget_after, optional=True)

    def update(commits: Commits, state: Table, center: Params) -> Update:
        table, _ = state.put(commits, forget_after)
        return Update(jax.tree.map(lambda c, d: c + learning_rate * d, center, table.mean), table)

    return DistributedOptimizer(
        DELTA,
        ServerRule(Table.empty, update).declare(mean_only=False, elementwise=True),
        after_loss=None if forget_after else LASTING + UNLESS,
    ).declare_per_client(True)

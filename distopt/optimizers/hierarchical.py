"""Averaging at two levels: often inside regions of workers, more rarely over all regions.

    every window:             yʳ ← mean of θᵏ over the workers k of region r
                              θᵏ ← yʳ
    every K windows, then:    θ̃ ← Σᵣ nᵣ yʳ / Σᵣ nᵣ,      yʳ ← θ̃,      θᵏ ← yʳ

yʳ is the center of region r, which has nᵣ workers and a server of its own; θ̃ that of the server above, which is what
is evaluated. So workers wait for those of their region after every window, and for everybody after K windows.
Unequal shards count by their samples at both levels.

Family: hierarchical.
Use: Groups of workers with fast links inside a group, and slow links between groups.
Source: T. Lin, S. U. Stich, K. K. Patel, M. Jaggi, "Don't Use Large Mini-Batches, Use Local SGD", 2018
(arXiv:1808.07217), there hierarchical local SGD.
Differences: the mean over regions is made by a server. Regions have workers with neighbouring numbers.
"""

import jax.numpy as jnp

from distopt.optimizers.averaging import averaging
from distopt.optimizers.parts import PARAMETERS, stateless, weighted_sum
from distopt.optimizers.parts.regions import in_regions, sizes
from distopt.rules import BARRIER, Commits, DistributedOptimizer, Params, ServerRule, State, Update
from distopt.settings import require_whole


def hierarchical(*, regions: int, period: int, workers: int) -> DistributedOptimizer:
    """Build averaging at two levels.

    Args:
        regions: at least 1, and at most as many as workers.
        period: K ≥ 1, windows between two averages over all regions.
        workers: n.
    """
    require_whole("period", period)
    members = jnp.asarray(sizes(regions, workers), jnp.float32)

    def update(commits: Commits, state: State, center: Params) -> Update:
        del center
        share = members[commits.worker] if commits.share is None else commits.share
        return Update(weighted_sum(share / jnp.sum(share), commits.message), state)

    above = DistributedOptimizer(
        PARAMETERS, ServerRule(stateless, update).declare(mean_only=False, elementwise=True), BARRIER, weighs=True
    )
    return in_regions(averaging(), above, regions=regions, period=period, waits=True)

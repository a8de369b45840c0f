"""Whether the commits of a round count by the samples of their shards, which only the divided data tell."""

from collections.abc import Sequence

import numpy as np

from distopt.rules import DistributedOptimizer
from distopt.rules.layout import Layout
from distopt.training.pipeline.stages import averages_rounds
from distopt.training.spec.resolve import RunSpec


def weigh_shards(spec: RunSpec, optimizer: DistributedOptimizer, layout: Layout, sizes: Sequence[int]) -> RunSpec:
    """Return the spec with the weights that shards of these sizes get. The exchange mode has no say in them."""
    recipe = spec.recipe
    are_unequal = max(sizes) - min(sizes) > 1  # an even split leaves a remainder
    needs_weights = spec.inputs.weighs_unequal_shards and are_unequal and averages_rounds(recipe, layout)
    if not (needs_weights or recipe.clients.are_weighted):
        return spec
    return spec._replace(recipe=recipe.with_weights(_measure_region_shares(optimizer, sizes)))


def _measure_region_shares(optimizer: DistributedOptimizer, sizes: Sequence[int]) -> tuple[float, ...]:
    """Return the share of the samples that each region has; none without regions or samples."""
    if not (optimizer.above and any(sizes)):
        return ()
    regions = [optimizer.synchrony.group_of(worker, len(sizes)) for worker in range(len(sizes))]
    return tuple((np.bincount(regions, sizes) / sum(sizes)).tolist())

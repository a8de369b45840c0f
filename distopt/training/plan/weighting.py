"""Lets every method minimize the mean loss of all samples, although its shards have unequal sizes.

A round behind a barrier whose update is a mean takes the weighted mean. In all other methods a worker scales what its
window has done by wₖ = pₖ / c, where pₖ is its share of the samples. Scaling its loss instead would not move Adam.

c is the largest mean of the shares that are averaged before a worker goes on. So no worker gets further than the end of
an unweighted window, which could be unstable, and where all workers are averaged this is the weighted mean again.
"""

from collections.abc import Sequence
from math import lcm

import jax
import numpy as np

from distopt.rules import DistributedOptimizer
from distopt.rules.layout import Layout
from distopt.rules.peering import Peering
from distopt.training.pipeline.adoption import trace_adoption
from distopt.training.pipeline.stages import averages_rounds
from distopt.training.plan.experiment import Experiment
from distopt.training.spec.recipe import Clients
from distopt.training.spec.resolve import RunSpec


def weigh_shards(spec: RunSpec, optimizer: DistributedOptimizer, layout: Layout, sizes: Sequence[int]) -> RunSpec:
    """Return the spec with the weights that shards of these sizes get. The exchange mode has no say in them."""
    recipe, clients = spec.recipe, spec.recipe.clients
    are_unequal = max(sizes) - min(sizes) > 1  # an even split leaves a remainder
    if not (clients.are_weighted or (spec.inputs.weighs_unequal_shards and are_unequal)):
        return spec
    if recipe.is_robust:
        return spec
    has_mean = averages_rounds(recipe, layout)
    weighs_windows = are_unequal and _needs_window_weights(optimizer, clients, has_mean)
    region_shares = _measure_region_shares(optimizer, sizes) if has_mean else ()
    return spec._replace(recipe=recipe.with_weights(has_mean, weighs_windows, region_shares))


def _needs_window_weights(optimizer: DistributedOptimizer, clients: Clients, has_mean: bool) -> bool:
    if optimizer.worker.steps.passes:  # each takes portions of all data
        return False
    if optimizer.result and optimizer.result.members:  # nothing is exchanged
        return False
    if clients.are_sampled and clients.local_epochs:  # a client's steps grow with its shard, and its visits do not
        return False
    if not has_mean:
        return True
    if optimizer.weighs or optimizer.above:
        return False
    return not optimizer.synchrony.barrier(clients.count_workers(optimizer))  # a few commits miss the largest shard


def _measure_region_shares(optimizer: DistributedOptimizer, sizes: Sequence[int]) -> tuple[float, ...]:
    """Return the share of the samples that each region has; none without regions or samples."""
    if not (optimizer.above and any(sizes)):
        return ()
    regions = [optimizer.synchrony.group_of(worker, len(sizes)) for worker in range(len(sizes))]
    return tuple((np.bincount(regions, sizes) / sum(sizes)).tolist())


def measure_window_weights(experiment: Experiment) -> np.ndarray | None:
    """Return wₖ of each client, float32 of shape (n,); None unless windows are weighted."""
    if not experiment.spec.recipe.clients.weighs_windows:
        return None
    sizes = np.array([len(shard) for shard in experiment.problem.shards], np.float64)
    return (sizes / _find_largest_mean(experiment, sizes)).astype(np.float32)


def _find_largest_mean(experiment: Experiment, sizes: np.ndarray) -> float:
    """Return the largest mean size of the shards whose windows are averaged before a worker goes on."""
    peering, quorum = experiment.method.peering, experiment.budget.quorum
    if quorum == 1 or _keeps_own_window(experiment):
        return sizes.max()
    if peering:
        return _find_largest_neighbourhood(peering, sizes)
    return np.sort(sizes)[-quorum:].mean()


def _keeps_own_window(experiment: Experiment) -> bool:
    """Return whether a worker goes on from where its own window ended, as in elastic averaging."""
    traced = []
    params = experiment.problem.model.initial[0]
    jax.eval_shape(lambda params: traced.append(trace_adoption(experiment.unwrapped, params)), params)
    return traced[0].params_follow_ends


def _find_largest_neighbourhood(peering: Peering, sizes: np.ndarray) -> float:
    if peering.meetings or peering.topology.period is None:  # two of the largest may meet
        return sizes.max()
    means = []
    for number in range(1, lcm(peering.topology.period, peering.whole or 1) + 1):
        heard = peering.heard(number, range(len(sizes)))
        means.append(np.average(sizes[heard.sources], axis=1, weights=heard.weights).max())
    return max(means)

"""Lets a server that takes the optimizer's steps apply what the workers' forward passes wrote to their parameters."""

import jax.numpy as jnp

from distopt.rules import Commits, DistributedOptimizer, Params, State, Update
from distopt.tasks.parameter_writes import list_writes


def apply_carried_writes(optimizer: DistributedOptimizer) -> DistributedOptimizer:
    """Return an optimizer whose center first moves by the mean of the writes among the statistics of its commits.

    A commit with staleness τ counts 1 / (1 + τ), since the τ updates before it have made much the same correction.
    """
    server = optimizer.server

    def update(commits: Commits, state: State, center: Params) -> Update:
        sent = commits.message
        shares = sent.given / (1 + commits.staleness) / jnp.maximum(jnp.sum(sent.given), 1)
        for name, parameter in list_writes(sent.statistics).items():
            change = jnp.tensordot(shares, sent.statistics[name], axes=1)
            center = center | {parameter: center[parameter] + change}
        return server.update(commits, state, center)

    return optimizer._replace(server=server._replace(update=update))

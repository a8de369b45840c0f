"""Local SGD as a user would write it: a control, which must land near the stored `averaging`."""

from typing import Any

import jax
import jax.numpy as jnp

from distopt.optimizers.parts import DELTA
from distopt.rules import BARRIER, DistributedOptimizer, ServerRule, Update


def local_sgd() -> DistributedOptimizer:
    """Add the mean of all workers' changes to the center."""

    def update(commits: Any, state: Any, center: Any) -> Update:
        return Update(jax.tree.map(lambda old, changes: old + jnp.mean(changes, 0), center, commits.message), state)

    return DistributedOptimizer(DELTA, ServerRule(lambda center, workers: (), update), BARRIER)

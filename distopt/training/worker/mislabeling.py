"""Workers that learn from wrong labels: the part of `attack=label_flip` that is done where data are read."""

from collections.abc import Callable
from typing import Any

import jax
import jax.numpy as jnp

from distopt.optimizers.robust import attackers
from distopt.tasks import Batch
from distopt.training.plan.budget import Budget
from distopt.training.plan.problem import Problem
from distopt.training.spec.recipe import MethodRecipe


def mislabeled(recipe: MethodRecipe, problem: Problem, budget: Budget) -> Callable[[Batch, Any], Batch]:
    """Return a function of a batch and its worker to what the worker learns from.

    For attackers class y of C is C − 1 − y; evaluations never see that.
    """
    attack = recipe.attack
    data = problem.dataset
    if attack["name"] != "label_flip" or data is None:
        return lambda batch, worker: batch
    who = attackers(attack, budget.clients)
    last = data.classes - 1

    def seen(batch: Batch, worker: jax.Array) -> Batch:
        x, y, *rest = batch
        return x, jnp.where(jnp.isin(worker, jnp.array(who, jnp.int32)), last - y, y), *rest

    return seen

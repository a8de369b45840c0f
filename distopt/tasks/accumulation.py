"""Gradient accumulation: the gradient of a batch from micro-batches, with the activations of only one in memory."""

from collections.abc import Callable
from typing import Any

import jax
import jax.numpy as jnp

from distopt.rules import Params
from distopt.tasks import Batch, ModelState, Sums, Task
from distopt.tasks.precision import differentiate


def value_and_grad(task: Task, micro: int | None) -> Callable[[Params, ModelState, Batch, jax.Array], Any]:
    """Return `jax.value_and_grad(task.loss, has_aux=True)`, computed `micro` samples at a time; None: all at once.

    Sums and weights are added before they are divided, so micro-batches with unequal weights count as in one batch.
    The model state passes through them in order.
    """

    def counted(gradient: Params, sums: Sums) -> Params:
        """Return zeros for a batch without labels, of which a user's mean is 0 / 0."""
        if task.reduction is None:
            return gradient
        return jax.tree.map(lambda leaf: jnp.where(sums[task.objective][1] == 0, 0, leaf), gradient)

    def at_once(params: Params, state: ModelState, batch: Batch, key: jax.Array) -> Any:
        (value, (state, sums)), gradient = differentiate(task, task.loss, params, state, batch, key)
        return (value, (state, sums)), counted(gradient, sums)

    if micro is None:
        return at_once

    def total(params: Params, state: ModelState, batch: Batch, key: jax.Array) -> tuple[jax.Array, Any]:
        outputs, state = task.forward(params, state, batch, key)
        sums = task.measure(outputs, batch)
        value, weight = sums[task.objective]
        return value + weight * state[task.auxiliary] if task.auxiliary else value, (state, sums)

    def accumulated(params: Params, state: ModelState, batch: Batch, key: jax.Array) -> Any:
        def add(before: tuple[Params, Sums, ModelState], part: tuple[Batch, jax.Array]) -> tuple[Any, None]:
            (_, (state, sums)), gradient = differentiate(task, total, params, before[2], *part)
            return (*jax.tree.map(jnp.add, before[:2], (counted(gradient, sums), sums)), state), None

        parts = jax.tree.map(lambda array: array.reshape(len(array) // micro, micro, *array.shape[1:]), batch)
        keys = jax.random.split(key, len(jax.tree.leaves(parts)[0]))
        empty = jax.tree.map(jnp.zeros_like, params), task.no_sums(), state
        (gradient, sums, state), _ = jax.lax.scan(add, empty, (parts, keys))
        value, weight = sums[task.objective]
        mean = jax.tree.map(lambda leaf: leaf / task.divisor(weight), (value, gradient))
        if task.penalty:
            mean = jax.tree.map(jnp.add, mean, jax.value_and_grad(task.penalty)(params))
        return (mean[0], (state, sums)), mean[1]

    return accumulated

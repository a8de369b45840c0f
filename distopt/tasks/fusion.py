"""Forms of functions for which XLA writes fewer large arrays on a GPU, where such functions are bound by memory."""

from collections.abc import Callable
from functools import partial

import jax
import jax.numpy as jnp

from distopt.tasks import tracing


@partial(jax.custom_jvp, nondiff_argnums=(2,))
def pick_labels(array: jax.Array, index: jax.Array, axis: int) -> jax.Array:
    """Return `take_along_axis` for one index in each row.

    Its gradient is a comparison, which XLA fuses with that of the softmax. A scatter would need all logits in float32.
    """
    return jnp.take_along_axis(array, index, axis)


@pick_labels.defjvp
def _pick_tangents(
    axis: int, primals: tuple[jax.Array, ...], tangents: tuple[jax.Array, ...]
) -> tuple[jax.Array, jax.Array]:
    array, index = primals
    is_picked = index == jax.lax.broadcasted_iota(index.dtype, array.shape, axis)
    return pick_labels(array, index, axis), jnp.where(is_picked, tangents[0], 0).sum(axis, keepdims=True)


def activate(function: Callable[[jax.Array], jax.Array], x: jax.Array) -> jax.Array:
    """Apply an elementwise function. On a GPU its backward pass reads only `x`, and no intermediate result."""
    if not tracing.is_for_gpu():
        return function(x)

    def differentiate(primals: tuple[jax.Array], tangents: tuple[jax.Array]) -> tuple[jax.Array, jax.Array]:
        _, tangent = jax.jvp(function, jax.lax.optimization_barrier(primals), tangents)
        return function(*primals), tangent

    isolated = jax.custom_jvp(lambda x: function(x))  # which would pass on its default arguments
    isolated.defjvp(differentiate)
    return isolated(x)

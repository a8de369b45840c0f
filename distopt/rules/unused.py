"""Parameters that a step does not use, which `torch.optim` leaves alone: neither momentum nor weight decay moves them.

A gradient says so itself, so that the fact passes through sums and means to wherever the inner optimizer runs. That of
an unused parameter is 0 throughout. One that is used and happens to be 0 has `USED_ZERO` as its first entry.
"""

from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import optax

from distopt.declarations import elementwise, is_elementwise
from distopt.rules import Params

USED_ZERO = 1e-30  # a mean over a million tokens leaves it a normal float32
NEGLIGIBLE = 1e-24  # above any sum of such entries
SAMPLED = 61  # entries of a large gradient that are read before all others


class OptionalParams(NamedTuple):
    """The parameters for which a gradient of 0 means that a step has not used them."""

    names: tuple[str, ...] = ()
    keeps_state: bool = False  # whether their momenta rest too, for which each step copies them


def skip_unused(method: optax.GradientTransformation, optional: OptionalParams) -> optax.GradientTransformation:
    """Return an inner optimizer that leaves some parameters alone in the steps that do not use them.

    Its state has the same form. What that holds under a parameter's name rests, and all else advances.
    """
    inner = optax.with_extra_args_support(method)

    def update(gradient: Params, state: Any, params: Any = None, **more: Any) -> tuple[Params, Any]:
        if not isinstance(gradient, dict):  # a fragment or a shard, which has no names
            return inner.update(gradient, state, params, **more)
        is_used = {name: _is_nonzero(gradient[name]) for name in optional.names if name in gradient}
        cleared = {name: jnp.where(jnp.abs(gradient[name]) < NEGLIGIBLE, 0, gradient[name]) for name in is_used}
        updates, after = inner.update(gradient | cleared, state, params, **more)

        def choose(path: tuple[Any, ...], new: jax.Array, old: Any = 0) -> jax.Array:
            keys = [entry.key for entry in path if isinstance(entry, jax.tree_util.DictKey) and entry.key in is_used]
            return jnp.where(is_used[keys[-1]], new, old) if keys else new

        if optional.keeps_state:
            after = jax.tree.map_with_path(choose, after, state)
        return jax.tree.map_with_path(choose, updates), after

    return elementwise(optax.GradientTransformationExtraArgs(method.init, update), is_elementwise(method))


def _is_nonzero(array: jax.Array) -> Any:
    if array.size <= SAMPLED**2:
        return jnp.any(array != 0)
    sample = array.ravel()[:: array.size // SAMPLED + 1]
    return jax.lax.cond(jnp.any(sample != 0), lambda: True, lambda: jnp.any(array != 0))

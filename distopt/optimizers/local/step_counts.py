"""A count of steps for each array, as in `torch.optim.Adam`, for models whose steps leave some arrays out."""

from typing import Any

import jax.numpy as jnp
import optax

from distopt.rules import Params

COUNTING = ("adam", "adamw", "keras_adam")  # the methods that correct their moments by such a count


def count_per_array(method: optax.GradientTransformation) -> optax.GradientTransformation:
    """Return a variant of Adam that steps on each named array apart. Its `count` is a dict, as its moments are."""

    def init(params: Params) -> Any:
        adam, *others = method.init(params)
        if isinstance(params, dict):  # unlike a fragment or a shard
            adam = adam._replace(count={name: jnp.zeros_like(adam.count) for name in params})
        return adam, *others

    def update(gradient: Params, state: Any, params: Any = None) -> tuple[Params, Any]:
        if not isinstance(gradient, dict):
            return method.update(gradient, state, params)
        adam, *others = state
        updates, after = {}, optax.ScaleByAdamState({}, {}, {})
        for name in gradient:
            own = optax.ScaleByAdamState(adam.count[name], {name: adam.mu[name]}, {name: adam.nu[name]})
            own_params = None if params is None else {name: params[name]}
            step, (own, *_) = method.update({name: gradient[name]}, (own, *others), own_params)
            updates[name] = step[name]
            after.count[name], after.mu[name], after.nu[name] = own.count, own.mu[name], own.nu[name]
        return updates, (after, *others)

    return optax.GradientTransformation(init, update)

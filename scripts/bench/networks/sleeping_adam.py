"""An inner optimizer whose steps take time but no processor, so that four hosts can overlap on two cores."""

import time

import jax
import numpy as np
import optax

STEP_S = 0.1


def sleeping_adam(learning_rate: float = 0.001) -> optax.GradientTransformation:
    """Return Adam with a pause in every step."""
    return optax.chain(optax.adam(learning_rate), optax.stateless(_delay_updates))


def _delay_updates(updates: optax.Updates, params: optax.Params | None) -> optax.Updates:
    leaves, structure = jax.tree.flatten(updates)
    smallest = min(range(len(leaves)), key=lambda index: leaves[index].size)
    leaves[smallest] = jax.pure_callback(_sleep, leaves[smallest], leaves[smallest], vmap_method="sequential")
    return jax.tree.unflatten(structure, leaves)


def _sleep(array: np.ndarray) -> np.ndarray:
    time.sleep(STEP_S)
    return array

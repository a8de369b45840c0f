"""What a forward pass writes to its own parameters, as a constraint on their norm does.

A task cannot return parameters. So its model state has the pending change of each such parameter, which it adds to
that parameter in training. Whoever takes the optimizer's step first moves the change into the parameter.
"""

from collections.abc import Collection
from typing import Any

import jax.numpy as jnp

from distopt.rules import Params

SUFFIX = ":written"


def name_write(parameter: str) -> str:
    """Return the name of a parameter's pending change in the model state."""
    return parameter + SUFFIX


def list_writes(state: Any) -> dict[str, str]:
    """Return the parameter of each pending change in a model state, by the change's name."""
    names = [name for name in state if isinstance(name, str)] if isinstance(state, dict) else []
    return {name: name.removesuffix(SUFFIX) for name in names if name.endswith(SUFFIX)}


def clear_writes(state: Any) -> Any:
    """Return a model state without pending changes."""
    cleared = {name: jnp.zeros_like(state[name]) for name in list_writes(state)}
    return state | cleared if cleared else state


def apply_writes(params: Params, state: Any, carried: Collection[str]) -> tuple[Params, Any]:
    """Move the pending changes into the parameters, unless commits carry them to a server."""
    for name, parameter in list_writes(state).items():
        if name not in carried:
            params = params | {parameter: params[parameter] + state[name]}
            state = state | {name: jnp.zeros_like(state[name])}
    return params, state

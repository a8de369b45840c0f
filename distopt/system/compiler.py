"""Options of XLA's compiler that its versions and devices may lack."""

from functools import cache
from typing import Any

import jax


@cache
def has_flag(name: str) -> bool:
    """Return whether this version of XLA has a compiler option; these are no stable interface."""
    try:
        jax.jit(lambda: None, compiler_options={name: True}).lower().compile()
    except jax.errors.JaxRuntimeError:
        return False
    return True


def choose_hasty_options() -> dict[str, Any] | None:
    """Return options for a check that runs a few times; on a CPU it then compiles several times as fast."""
    if jax.default_backend() != "cpu":
        return None
    return {"xla_backend_optimization_level": 0}

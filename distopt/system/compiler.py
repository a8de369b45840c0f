"""Options of XLA's compiler."""

from typing import Any

import jax


def choose_hasty_options() -> dict[str, Any] | None:
    """Return options for a check that runs a few times; on a CPU it then compiles several times as fast."""
    if jax.default_backend() != "cpu":
        return None
    return {"xla_backend_optimization_level": 0}

"""What a model is traced for: a CPU, a GPU, or a count that must be the same on both.

The answers are part of the keys of JAX's caches, so one process can trace a function for several purposes.
"""

from contextlib import AbstractContextManager
from typing import Any, NamedTuple

import jax
from jax.sharding import AbstractMesh


class Division(NamedTuple):
    """How the devices of a worker divide its activations."""

    mesh: AbstractMesh | None = None  # of one axis; None: there is one device
    divides_features: bool = False  # else they divide the samples


UNDIVIDED = Division()
_is_portable = jax.make_user_context(False)
_division = jax.make_user_context(None)
_saves_memory = jax.make_user_context(False)


def is_for_gpu() -> bool:
    """Return whether a model should take the forms and kernels that suit a GPU, some of which run nowhere else."""
    if jax.default_backend() != "gpu" or _is_portable.value:
        return False
    default = jax.config.jax_default_device
    return _division.value is not None or default is None or default.platform != "cpu"


def recomputes() -> bool:
    """Return whether a deep model should compute its activations again in the backward pass, and not keep them.

    A CPU always does, since that is faster than reading them back from beyond its cache.
    """
    if _is_portable.value:
        return False
    return _saves_memory.value or not is_for_gpu()


def trace_portably() -> AbstractContextManager[Any]:
    """Return a block in which a model has one form on every machine: a CPU's kernels, and no recomputation."""
    return _is_portable(True)


def trace_for_devices(division: Division = UNDIVIDED) -> AbstractContextManager[Any]:
    """Return a block for programs whose arrays lie on a worker's devices, also where the host is JAX's default."""
    return _division(division)


def read_division() -> Division:
    """Return what `trace_for_devices` was given."""
    division: Division | None = _division.value
    return division or UNDIVIDED


def save_memory(is_needed: bool) -> AbstractContextManager[Any]:
    """Return a block in which a GPU `recomputes` too, if that is needed."""
    return _saves_memory(is_needed)

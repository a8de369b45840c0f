"""Which exceptions are a configuration's own, so that they would recur on any machine."""

from jax.errors import JaxRuntimeError

from distopt.errors import ConfigError, DistoptError
from distopt.training.pipeline.debugging import NotFinite
from distopt.training.server.messages import Diverged, Misfit


def is_own_failure(error: BaseException) -> bool:
    """Return whether an error follows from the settings or the user's code, and not from the machine."""
    if isinstance(error, OSError | MemoryError) or type(error).__module__.startswith("ray."):
        return False
    if isinstance(error, JaxRuntimeError):  # of a device or a collective, unless it passes on Python's error
        return "callback" in str(error).lower()
    if isinstance(error, DistoptError) and not isinstance(error, ConfigError | Diverged | Misfit | NotFinite):
        return False
    return error.__context__ is None or is_own_failure(error.__context__)

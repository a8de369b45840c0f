"""Ray's process-wide settings for one connection, restored afterwards so that the next one can go elsewhere."""

import os
import signal
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import Any
from unittest.mock import patch

DEFAULTS = {
    "RAY_ENABLE_UV_RUN_RUNTIME_ENV": "0",  # else `uv run` re-creates the environment for each actor
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_ACCEL_ENV_VAR_OVERRIDE_ON_ZERO": "0",
}


def connected() -> Any:
    """Return the module `ray` if the program has called `ray.init` itself, else None; that connection stays open."""
    ray = sys.modules.get("ray")
    return ray if ray is not None and ray.is_initialized() else None


@contextmanager
def configured(defaults: Mapping[str, str], forced: Mapping[str, str] | None = None) -> Iterator[Any]:
    """Set environment variables for the duration of a block; yield the module `ray`.

    Args:
        defaults: set unless the user has given them a value.
        forced: set in any case.
    """
    before = {name: os.environ.get(name) for name in ("RAY_AUTH_MODE", *DEFAULTS, *defaults, *(forced or {}))}
    os.environ.update({name: value for name, value in {**DEFAULTS, **defaults}.items() if not before[name]})
    import ray  # before `forced`, which would outlive the block in Ray's module constants

    os.environ.update(forced or {})
    try:
        _reload_authentication(ray)
        with _keep_stdout_clean(ray):
            yield ray
    finally:
        for name, value in before.items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value
        _reload_authentication(ray)


def _keep_stdout_clean(ray: Any) -> AbstractContextManager[Any]:
    """Send Ray's own messages, such as its state after a node is lost, to standard error; tables go to the output."""
    print_logs = ray._private.worker.print_to_stdstream

    def print_elsewhere(data: dict[str, Any], ignore_prefix: bool) -> None:
        is_of_ray = data.get("pid") in ("raylet", "autoscaler")
        print_logs(data | {"is_err": True} if is_of_ray else data, ignore_prefix)

    return patch.object(ray._private.worker, "print_to_stdstream", print_elsewhere)


def _reload_authentication(ray: Any) -> None:
    """Make Ray read mode and token again, which it caches for the life of the process."""
    if ray.is_initialized():
        return
    ray._raylet.Config.initialize("")
    ray._raylet.AuthenticationTokenLoader.instance().reset_cache()


def init(ray: Any, **options: Any) -> None:
    """Call `ray.init`, and keep the handler of SIGTERM: Ray's own would exit before anything is saved."""
    with keeping_sigterm_handler(), patch("ray._private.utils.set_sigterm_handler"):
        ray.init(logging_level="ERROR", **options)


@contextmanager
def keeping_sigterm_handler() -> Iterator[None]:
    """Install the handler of SIGTERM again after a block in which Ray's C++ core replaces it; in the main thread."""
    handler = signal.getsignal(signal.SIGTERM)
    try:
        yield
    finally:
        if handler is not None and threading.current_thread() is threading.main_thread():
            signal.signal(signal.SIGTERM, handler)

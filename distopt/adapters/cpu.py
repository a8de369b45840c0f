"""Computing in the driver without touching a GPU, whose memory belongs to the workers.

JAX starts all its backends together, even for work on the CPU, and a GPU's context lasts as long as the process.
"""

import importlib.util
import os
import pickle
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import jax

Result = TypeVar("Result")


def may_use_gpu() -> bool:
    """Return whether JAX has a plugin for an accelerator and may use it; this starts no backend."""
    return os.environ.get("JAX_PLATFORMS") != "cpu" and importlib.util.find_spec("jax_plugins") is not None


def is_default() -> bool:
    """Return whether JAX computes on the CPU. A process that has only traced so far starts no GPU to find out."""
    if may_use_gpu():
        from jax._src.xla_bridge import backends_are_initialized

        if not backends_are_initialized():
            return False
    return jax.default_backend() == "cpu"


def on_cpu(function: Callable[..., Result], *arguments: Any) -> Result:
    """Call a function: here if JAX has only the CPU, else pickled, in a process of its own.

    Raises:
        ValueError: that of the function, or the process failed.
    """
    if not may_use_gpu():
        return function(*arguments)
    program = f"import sys; sys.path[:] = {sys.path!r}; from {__name__} import serve; serve()"
    with tempfile.TemporaryDirectory() as folder:
        answer = Path(folder, "answer")
        given, variables = pickle.dumps((function, arguments, answer)), os.environ | {"JAX_PLATFORMS": "cpu"}
        if code := subprocess.run([sys.executable, "-c", program], input=given, env=variables, check=False).returncode:
            how = "was killed; it may need more memory" if code < 0 else "failed with the error above"
            raise ValueError(f"the process that checks it {how}")
        found: Result | ValueError = pickle.loads(answer.read_bytes())
    if isinstance(found, ValueError):
        raise found
    return found


def serve() -> None:
    """Answer the call on the standard input. Ctrl-C also reaches the parent, which reports it."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    function, arguments, answer = pickle.load(sys.stdin.buffer)
    try:
        found = function(*arguments)
    except ValueError as error:
        found = ValueError(str(error))
    answer.write_bytes(pickle.dumps(found))

"""A process with four virtual CPU devices for tests, since JAX fixes their number when it starts."""

import multiprocessing
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from scripts.tools.processes import LIMIT_S


@contextmanager
def four_devices() -> Iterator[Callable[..., Any]]:
    """Yield `call(function, *arguments)`, which runs a module's function in that process."""
    flags = f"{os.environ.get('XLA_FLAGS', '')} --xla_backend_optimization_level=0"
    with patch.dict(os.environ, JAX_NUM_CPU_DEVICES="4", JAX_PLATFORMS="cpu", XLA_FLAGS=flags):
        pool = multiprocessing.get_context("spawn").Pool(1)
    with pool:
        yield lambda function, *arguments: pool.apply_async(function, arguments).get(LIMIT_S)

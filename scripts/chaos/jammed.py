"""The MLP of the disturbed runs, of which one step never returns once a file exists, as after a fault of a GPU."""

import os
import threading
from typing import Any

import jax

from distopt.models.mlp import mlp
from distopt.tasks import Task

VARIABLE = "DISTOPT_CHAOS_JAM"  # names that file


def pass_or_jam() -> None:
    """Block for ever in the one thread that removes the file."""
    try:
        os.unlink(os.environ[VARIABLE])
    except KeyError, FileNotFoundError:
        return
    threading.Event().wait()


def jammed_mlp(*, shape: tuple[int, ...], classes: int) -> Task:
    """Return the MLP with two hidden layers of 128 units."""
    task = mlp(shape=shape, classes=classes, hidden=[128, 128])

    def forward(params: Any, state: Any, batch: Any, key: Any) -> Any:
        if key is not None:
            jax.debug.callback(pass_or_jam)
        return task.forward(params, state, batch, key)

    return task._replace(forward=forward)

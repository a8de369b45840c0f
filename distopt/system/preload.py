"""Modules that a command needs after training, imported while its launcher waits for other processes."""

import importlib
from contextlib import suppress

_wanted = ["pandas"]  # pyarrow imports it with the first table, which would take a core from the workers


def later(module: str) -> None:
    """Note a module for `now`."""
    _wanted.append(module)


def now() -> None:
    """Import the modules that were noted."""
    while _wanted:
        with suppress(Exception):  # the command reports it when it needs the module
            importlib.import_module(_wanted.pop())

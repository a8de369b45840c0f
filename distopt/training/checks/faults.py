"""Faults: ways in which a user's model is known to train wrongly. Only `conversion_check=warn` gets past one.

A fault is a text with its cause and its remedy. Adapters attach theirs with `with_faults`, and probes return theirs.
"""

from collections.abc import Iterable

from distopt.errors import ConfigError
from distopt.tasks import Task
from distopt.training.spec.resolve import RunSpec


def list_known_faults(spec: RunSpec, task: Task) -> list[str]:
    """Return the faults that were found while a model was built."""
    return [*task.faults, *task.backend.list_faults(spec.inputs.pass_size, spec.recipe.clients.total)]


def refuse_or_warn(spec: RunSpec, faults: Iterable[str], *, are_new: bool = False) -> list[str]:
    """Return a warning for each fault that the user has accepted. A stored run goes on, unless they `are_new`.

    Raises:
        ConfigError: there are faults, and the run is new and has `conversion_check=error`.
    """
    named = [f"{spec.inputs.model.label}: {fault}" for fault in faults]
    if named and not (spec.inputs.accepts_faults or (spec.is_stored and not are_new)):
        raise ConfigError([f"{fault}, or accept that with conversion_check=warn" for fault in named])
    return named

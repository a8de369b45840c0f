"""From a prepared PyTorch module to its task."""

from collections.abc import Mapping
from typing import Any

from distopt import plugins
from distopt.adapters.frameworks import ModelRequest
from distopt.adapters.settings import DEFAULT, Adapter
from distopt.errors import ConfigError
from distopt.models.finishing import complete_task
from distopt.models.foreign import NEEDS_PYTORCH
from distopt.pytorch.converted import Converted
from distopt.pytorch.graphs import graph_task
from distopt.pytorch.records import EagerModule
from distopt.tasks import Task


def finish_module(converted: Converted, settings: Mapping[str, Any], request: ModelRequest) -> Task:
    """Return the task of a module that this process has prepared; raises ConfigError."""
    name, adapter = settings["name"], request.adapter
    if isinstance(converted.module, EagerModule):
        obstacle = adapter.obstacle or converted.module.obstacle
        converted = _announce_eager(converted, obstacle, name, adapter.threads)
    elif request.is_collated:
        raise ConfigError(f"model={name}: {NEEDS_PYTORCH}")
    elif settings.get("precision") == "bf16":
        converted = converted.rounded()
    return make_task(converted, settings, adapter)


def make_task(converted: Converted, settings: Mapping[str, Any], adapter: Adapter = DEFAULT) -> Task:
    """Build the model of a conversion that `build` made, perhaps in another process; graphs need no torch."""
    data = converted.module.data
    request = ModelRequest(data.shape, data.classes, data.kind, adapter=adapter)
    return complete_task(graph_task(converted, adapter), settings, request)


def _announce_eager(converted: Converted, obstacle: str | None, name: str, threads: int) -> Converted:
    """Return an eager module with a note, and with a warning unless that was asked for."""
    converted = converted.noting(execution="eager")
    if not obstacle:
        return converted
    return converted.replace_fields(obstacle=obstacle).noting(
        f"model={plugins.short(name)}: {obstacle}. So it runs eagerly in PyTorch, and its steps are slower; on a "
        f"CPU it has adapter.threads={threads}. adapter.execution=eager skips the attempt to convert it"
    )

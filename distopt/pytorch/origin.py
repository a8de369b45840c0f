"""The task of a PyTorch module that another process has prepared, or whose frozen weights a file replaces."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from distopt.adapters.settings import Adapter
from distopt.errors import ConfigError
from distopt.pytorch.converted import Converted
from distopt.pytorch.finishing import make_task
from distopt.pytorch.weights import replace_frozen
from distopt.system.files import digest
from distopt.tasks import Task
from distopt.training.pipeline.factories import once
from distopt.training.plan import weights


def receive_task(converted: Converted, config: Mapping[str, Any], build_here: Callable[[], Task]) -> Task:
    """Return the task of a module. An eager one needs this process's code, from `build_here`; raises ConfigError."""
    if converted.is_eager and converted.load is None:
        local = build_here().backend.portable
        if not isinstance(local, Converted) or _extract_interface(local) != _extract_interface(converted):
            raise ConfigError(
                f"model={config['model']['name']}: a worker builds another module than the driver; give every node the "
                "same files and packages"
            )
        converted = replace(converted, load=local.load)
    return _make_once(converted, config)


def inherit_frozen(converted: Converted, config: Mapping[str, Any]) -> Task:
    """Return the task of a module with the frozen weights that `init_from` has; raises ConfigError."""
    with weights.reading(config["init_from"]):
        file = weights.file_of(config["init_from"])
        converted = replace_frozen(converted, file, digest.of_file(file))
    return _make_once(converted, config)


def _make_once(converted: Converted, config: Mapping[str, Any]) -> Task:
    task: Task = once(make_task, converted, config["model"], Adapter.of(config))
    return task


def _extract_interface(converted: Converted) -> tuple[Any, ...]:
    """Return what the programs of a run rely on in a module."""
    module = converted.module
    return module.arrays.params, module.arrays.state, module.loss and module.loss.terms

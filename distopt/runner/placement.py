"""Whether the driver of many runs makes them itself, or starts a process for each GPU."""

from collections.abc import Mapping, Sequence
from typing import Any

from distopt import models
from distopt.config import located
from distopt.errors import DistoptError
from distopt.launchers.interface import is_virtual
from distopt.runner.preparation import ensure_validated
from distopt.runner.resources import Resources
from distopt.system import gpus, process
from distopt.training import building
from distopt.training.pipeline.factories import once
from distopt.training.spec.resolve import count_needed_devices

Configs = Sequence[Mapping[str, Any]]


def count_devices(configs: Configs) -> int:
    """Return the devices that a process needs to make any of some runs."""
    return max(map(count_needed_devices, configs), default=1)


def find_framework(configs: Configs) -> gpus.Framework | None:
    """Return the framework that gets the GPUs of some runs: PyTorch if all their models run eagerly.

    Of each model the first configuration decides, and may have to be built for that.
    """
    first_configs = {config["model"]["name"]: config for config in reversed(configs)}
    if not first_configs or not all(name == "hf" or models.is_foreign(name) for name in first_configs):
        return gpus.JAX
    try:
        frameworks = {once(_build_for_framework, ensure_validated(config)) for config in first_configs.values()}
    except DistoptError:  # such a run fails by itself
        return gpus.JAX
    return frameworks.pop() if len(frameworks) == 1 else gpus.JAX


def _build_for_framework(config: Mapping[str, Any]) -> gpus.Framework | None:
    return building.model_of(located(config)).backend.select_framework(config)


def list_gpus(configs: Configs) -> tuple[gpus.Framework | None, list[gpus.Gpu]]:
    """Return a framework, and its GPUs on this machine for some runs. PyTorch can use those that JAX is given."""
    needs_torch = not gpus.list_visible() and gpus.has_gpu_build(gpus.TORCH)
    framework = find_framework(configs) if needs_torch else gpus.JAX
    return framework, gpus.list_visible(framework) if framework else []


def count_processes(asked: int | None, configs: Configs) -> int:
    """Return how many processes of this machine make simulated runs: as asked, or one for each GPU.

    The user's own program gets none that it has not asked for, since each would import its script again.
    """
    if asked or not process.is_own():
        return asked or 1
    return max(1, len(list_gpus(configs)[1]) // count_devices(configs))


def place_driver(resources: Resources, configs: Configs) -> None:
    """Give this process the GPUs if it is going to make some of the runs, before it prepares them."""
    simulated = [config for config in configs if is_virtual(config)]
    if not simulated or resources.address is not None:
        return
    if count_processes(resources.processes, simulated) == 1:
        gpus.take()
    elif list_gpus(simulated)[1]:
        gpus.give_away()


def describe_use(asked: int | None, configs: Configs) -> str | None:
    """Return a line that says how simulated runs use the GPUs of this machine, if it has several."""
    if (available := len(list_gpus(configs)[1])) < 2 or not configs:
        return None
    processes, each = count_processes(asked, configs), count_devices(configs)
    places = max(1, available // each)
    used = min(available, min(processes, places) * each)
    line = f"{used} of {available} GPUs, in {processes} process{'es' if processes > 1 else ''}"
    return f"{line}; processes={places} uses more" if processes < places and not process.is_own() else line

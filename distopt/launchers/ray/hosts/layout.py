"""Which workers share an actor, and what each actor needs."""

import math
import os
from collections.abc import Sequence
from importlib.util import find_spec
from typing import NamedTuple

from distopt.errors import ConfigError
from distopt.training.experiment import Experiment
from distopt.training.support import spelled

CUDA_PLUGINS = ("jax_cuda12_plugin", "jax_cuda13_plugin")


class Layout(NamedTuple):
    """The actors of a run."""

    hosted: list[list[int]]  # workers of each actor
    cpus: float
    gpus: float


def layout(experiment: Experiment, cpus: float, gpus: float | None) -> Layout:
    """Deal the workers to actors: by default as many actors as there are GPUs, or else cores.

    Args:
        experiment: the run.
        cpus: available cores.
        gpus: available GPUs; None: not known yet, checked once Ray has counted them.

    Raises:
        ConfigError: the actors need more cores or GPUs than are available, or their settings contradict each other.
    """
    settings, n, devices = experiment.config["launcher"], experiment.workers, experiment.devices
    if alone := devices > 1 or experiment.together:
        _check_alone(experiment)
    without = _without_gpus()
    per_actor = settings["gpus_per_actor"]
    if per_actor and per_actor > 1 and per_actor % 1:
        raise ConfigError(f"launcher.gpus_per_actor={per_actor} must be a whole number, or a share of one GPU")
    if per_actor is None:
        per_actor = devices if gpus and not without else 0
    elif per_actor and without:
        raise ConfigError(f"launcher.gpus_per_actor={per_actor}: {without}")
    places = int(cpus / settings["cpus_per_actor"])
    if per_actor and gpus is not None:
        places = min(places, _places(gpus, per_actor))
    each = settings["workers_per_actor"] or (1 if alone else math.ceil(n / max(1, min(n, places))))
    actors = math.ceil(n / each)
    if actors > places and not (per_actor and gpus is None):
        need = f"{actors * settings['cpus_per_actor']:g} CPU" + (f" + {actors * per_actor:g} GPU" if per_actor else "")
        have = f"{cpus:g} CPU" + (f" + {gpus:g} GPU" if per_actor else "")
        more = ", launcher.cpus_per_actor or launcher.devices_per_worker"
        ways = (
            f"lower workers{more if devices > 1 else ' or launcher.cpus_per_actor'}"
            if alone
            else f"set launcher.workers_per_actor={math.ceil(n / max(places, 1))} or more, or lower "
            "launcher.cpus_per_actor or launcher.gpus_per_actor"
        )
        raise ConfigError(f"launcher: {n} workers in {actors} actors need {need}, there are {have}: {ways}")
    return Layout(
        [list(range(first, min(first + each, n))) for first in range(0, n, each)], settings["cpus_per_actor"], per_actor
    )


def _without_gpus() -> str | None:
    """Return why JAX computes on no GPU here, and the way out; None if it may."""
    if not any(map(find_spec, CUDA_PLUGINS)):
        return "this JAX has no CUDA support; install distopt[cuda12] or [cuda13]"
    wanted = os.environ.get("JAX_PLATFORMS", "")
    if wanted and not {"cuda", "gpu"} & {*wanted.split(",")}:
        return f"JAX_PLATFORMS={wanted} keeps it off the GPUs; unset it"
    return None


def _places(gpus: float, per_actor: float) -> int:
    """Return how many actors the GPUs have room for; a share of a GPU is all on one of them."""
    if per_actor < 1:
        return int(gpus) * int(1 / per_actor + 1e-9)
    return int(gpus / per_actor)


def unlike(hosted: Sequence[Sequence[int]], kinds: Sequence[str]) -> list[str]:
    """Return a warning if the workers of a run compute on different kinds of GPUs.

    Args:
        hosted: workers of each actor.
        kinds: what each actor computes on.
    """
    if len({*kinds}) < 2:
        return []
    by_kind: dict[str, list[int]] = {}
    for workers, kind in zip(hosted, kinds, strict=True):
        by_kind.setdefault(kind, []).extend(workers)
    told = ", ".join(f"{len(workers)} on {kind}" for kind, workers in by_kind.items())
    way = "CUDA_VISIBLE_DEVICES can leave some of them out"
    return [f"workers are on different GPUs ({told}), which differ in speed and rounding: {way}"]


def _check_alone(experiment: Experiment) -> None:
    """Raise ConfigError if workers with collectives would not have a process and whole GPUs each."""
    settings, devices = experiment.config["launcher"], experiment.devices
    given = f"launcher.devices_per_worker={devices}" if devices > 1 else spelled(experiment.config, "allreduce")[0]
    if (each := settings["workers_per_actor"]) not in (None, 1):
        why = "workers that share devices could deadlock" if devices > 1 else "all-reduce needs a process per worker"
        raise ConfigError(f"{given} launcher.workers_per_actor={each}: {why}; set launcher.workers_per_actor=null")
    if (gpus := settings["gpus_per_actor"]) and (gpus != devices if devices > 1 else gpus < 1):
        why = "an actor needs a GPU for each device" if devices > 1 else "NCCL needs a GPU for each process"
        raise ConfigError(f"{given} launcher.gpus_per_actor={gpus}: {why}; set launcher.gpus_per_actor=null, or 0")

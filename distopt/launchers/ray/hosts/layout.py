"""Which workers share an actor, and what each actor needs."""

import math
import re
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from distopt.errors import ConfigError, listed
from distopt.system.gpus import JAX, Framework, explain_disabled, explain_unusable
from distopt.training.checks.support import spelled
from distopt.training.plan.experiment import Experiment
from distopt.training.spec.execution import Execution

#: the resources by which Ray labels nodes with GPUs of Apple, AMD, Intel and MetaX
OTHER_VENDOR = re.compile(r"accelerator_type:(M\d(?!\d)|Apple|AMD|Intel|MXC)", re.IGNORECASE)


class Layout(NamedTuple):
    """The actors of a run."""

    hosted: list[list[int]]  # workers of each actor, or of each team of actors
    cpus: float  # of one actor
    gpus: float
    spare: bool = False  # whether GPUs are left for one more such actor, which can evaluate by itself
    team_size: int = 1  # actors that share the devices of one worker

    @property
    def actors(self) -> int:
        """Return the number of worker actors."""
        return len(self.hosted) * self.team_size

    @property
    def evaluates_on_worker(self) -> bool:
        """Return whether evaluations during training share the first worker's GPUs."""
        return bool(self.gpus) and not self.spare


def layout(
    experiment: Experiment,
    cpus: float,
    gpus: float | None,
    lacking: Sequence[str] | None = None,
    most_actors: int | None = None,
) -> Layout:
    """Deal the workers to actors: by default as many actors as there are GPUs, or else cores.

    Args:
        experiment: the run.
        cpus: available cores.
        gpus: available GPUs; None: not known yet, checked once Ray has counted them.
        lacking: why some nodes cannot use their GPUs; None: this machine is the only node.
        most_actors: that the memory has room for, which limits the default on CPUs; None: not known.

    Raises:
        ConfigError: the actors need more cores or GPUs than are available, or their settings contradict each other.
    """
    request = experiment.spec.execution.actors
    n, devices = experiment.workers, experiment.sizes.devices
    team_size = count_team(experiment.spec.execution)
    if alone := devices > 1 or experiment.all_reduces:
        _check_alone(experiment)
    without = without_gpus(lacking, experiment.problem.model.backend.select_framework(experiment.config))
    per_actor = request.gpus_per_actor
    if per_actor and per_actor > 1 and per_actor % 1:
        raise ConfigError(f"launcher.gpus_per_actor={per_actor} must be a whole number, or a share of one GPU")
    if per_actor is None:
        per_actor = devices // team_size if gpus and not without else 0
    elif per_actor and without:
        raise ConfigError(f"launcher.gpus_per_actor={per_actor}: {without}")
    places = int(cpus / request.cpus_per_actor)
    if per_actor and gpus is not None:
        places = min(places, gpu_places(gpus, per_actor))
    each = request.workers_per_actor or alone
    fitting = n if per_actor or most_actors is None else most_actors
    teams = math.ceil(n / each) if each else max(1, min(n, places, fitting))
    actors = teams * team_size
    if actors > places and not (per_actor and gpus is None):
        need = f"{actors * request.cpus_per_actor:g} CPU" + (f" + {actors * per_actor:g} GPU" if per_actor else "")
        have = f"{cpus:g} CPU" + (f" + {gpus:g} GPU" if per_actor else "")
        more = ", launcher.cpus_per_actor or launcher.devices_per_worker"
        more = f", launcher.actors_per_worker{more}" if team_size > 1 else more
        ways = (
            f"lower workers{more if devices > 1 else ' or launcher.cpus_per_actor'}"
            if alone
            else f"set launcher.workers_per_actor={math.ceil(n / max(places, 1))} or more, or lower "
            "launcher.cpus_per_actor or launcher.gpus_per_actor"
        )
        if alone and per_actor and actors <= cpus / request.cpus_per_actor:
            ways += ", or train on CPUs with launcher.gpus_per_actor=0"
        raise ConfigError(f"launcher: {n} workers in {actors} actors need {need}, there are {have}: {ways}")
    ends = [min(n, i * each if each else math.ceil(i * n / teams)) for i in range(teams + 1)]
    spare = bool(per_actor and gpus) and team_size == 1 and gpu_places(gpus or 0, per_actor) > actors
    hosted = [list(range(*pair)) for pair in pairwise(ends)]
    return Layout(hosted, request.cpus_per_actor, per_actor, spare, team_size)


def count_team(execution: Execution) -> int:
    """Return the number of actors of each worker; raises ConfigError unless they divide its devices."""
    actors = execution.actors.actors_per_worker
    devices = execution.devices.per_worker
    if devices % actors:
        raise ConfigError(
            f"launcher.actors_per_worker={actors}: must divide launcher.devices_per_worker={devices}, the devices of "
            f"all these actors together; set launcher.devices_per_worker={actors * math.ceil(devices / actors)}"
        )
    return actors


def nvidia_gpus(nodes: Sequence[Mapping[str, Any]]) -> float:
    """Return how many GPUs of `ray.nodes()` CUDA could use; Ray counts those of every vendor."""
    alive = [node["Resources"] for node in nodes if node["Alive"]]
    return sum(each.get("GPU", 0) for each in alive if not any(map(OTHER_VENDOR.match, each)))


def unused(
    planned: Layout,
    gpus_per_actor: float | None,
    gpus: float,
    lacking: Sequence[str],
    framework: Framework | None = JAX,
) -> list[str]:
    """Return a warning if some of a cluster's GPUs train nothing, unless the settings ask for none."""
    if gpus_per_actor == 0 or not gpus:
        return []
    if not planned.gpus:
        return [f"training on CPUs, although Ray has {gpus:g} GPUs: {without_gpus(lacking, framework)}"]
    used = (
        math.ceil(planned.actors / gpu_places(1, planned.gpus)) if planned.gpus < 1 else planned.actors * planned.gpus
    )
    if used >= gpus:
        return []
    way = "Ray packs shares onto few GPUs; set launcher.gpus_per_actor=null"
    way = way if planned.gpus < 1 else "more need more workers, fewer workers per actor, or more cores"
    return [f"workers use {used:g} of {gpus:g} GPUs: {way}"]


def without_gpus(lacking: Sequence[str] | None = None, framework: Framework | None = JAX) -> str | None:
    """Return why a framework computes on no GPU, and the way out; None if it may. See `layout` for `lacking`."""
    if framework is None:
        return "adapter.device names another device; set adapter.device=auto"
    if lacking is None:
        return explain_unusable(framework)
    return listed(lacking, 1) or (explain_disabled() if framework == JAX else None)


def gpu_places(gpus: float, per_actor: float) -> int:
    """Return how many actors the GPUs have room for; a share of a GPU is all on one of them."""
    if per_actor < 1:
        return int(gpus) * int(1 / per_actor + 1e-9)
    return int(gpus / per_actor)


def unlike(hosted: Sequence[Sequence[int]], kinds: Sequence[str]) -> list[str]:
    """Return a warning if the workers of a run compute on different kinds of GPUs, or on none.

    Args:
        hosted: workers of each actor.
        kinds: what each actor computes on.
    """
    if "cpu" in kinds:
        return [f"{kinds.count('cpu')} of {len(kinds)} actors hold a GPU that they do not find; see `distopt doctor`"]
    if len({*kinds}) < 2:
        return []
    by_kind: dict[str, set[int]] = {}
    for workers, kind in zip(hosted, kinds, strict=True):
        by_kind.setdefault(kind, set()).update(workers)
    told = ", ".join(f"{len(workers)} on {kind}" for kind, workers in by_kind.items())
    way = "CUDA_VISIBLE_DEVICES can leave some of them out"
    return [f"workers are on different GPUs ({told}), which differ in speed and rounding: {way}"]


def _check_alone(experiment: Experiment) -> None:
    """Raise ConfigError if workers with collectives would not have a process and whole GPUs each."""
    request = experiment.spec.execution.actors
    devices = experiment.sizes.devices
    given = f"launcher.devices_per_worker={devices}" if devices > 1 else spelled(experiment.config, "allreduce")[0]
    if (each := request.workers_per_actor) not in (None, 1):
        why = "workers that share devices could deadlock" if devices > 1 else "all-reduce needs a process per worker"
        raise ConfigError(f"{given} launcher.workers_per_actor={each}: {why}; set launcher.workers_per_actor=null")
    actors_devices = devices // count_team(experiment.spec.execution)
    if (gpus := request.gpus_per_actor) and (gpus != actors_devices if devices > 1 else gpus < 1):
        why = "an actor needs a GPU for each device" if devices > 1 else "NCCL needs a GPU for each process"
        raise ConfigError(f"{given} launcher.gpus_per_actor={gpus}: {why}; set launcher.gpus_per_actor=null, or 0")

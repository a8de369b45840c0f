"""`launcher.exchange=null`: workers on several GPUs all-reduce where they can, as with PyTorch's DDP.

That is known only once the workers have their nodes. From there on, the run is one of `launcher.exchange=allreduce`.
"""

from collections.abc import Callable

from distopt.errors import ConfigError
from distopt.launchers.ray.hosts.layout import Layout
from distopt.training.checks import properties, support
from distopt.training.checks.warnings import warn_of_undeclared
from distopt.training.plan.experiment import Experiment

THROUGH_HOST = (
    "every commit leaves its GPU for a server on the CPU, which is far slower than DDP and favours methods that "
    "exchange rarely; all-reduce needs {}"
)


def choose_gpu_exchange(
    experiment: Experiment, layout: Layout, are_nodes_alike: Callable[[], bool]
) -> tuple[Experiment, list[str]]:
    """Return the experiment with the exchange that suits its actors, and a warning if they rule out all-reduce."""
    has_several_gpus = len(layout.hosted) * min(1, layout.gpus) > 1
    if not has_several_gpus or not _is_left_open(experiment):
        return experiment, []
    all_reduced = experiment.with_settings({"launcher.exchange": "allreduce"})
    if not _can_all_reduce(all_reduced):
        return experiment, []
    if layout.gpus < 1 or len(layout.hosted) < experiment.workers:
        return experiment, [THROUGH_HOST.format("a whole GPU for each worker")]
    if not are_nodes_alike():
        return experiment, [THROUGH_HOST.format("nodes with the same GPUs, drivers and processors")]
    return all_reduced, []


def _is_left_open(experiment: Experiment) -> bool:
    """Return whether neither the settings nor the optimizer name a way to exchange."""
    if experiment.config["launcher"]["exchange"] is not None or experiment.spec.execution.colocates_servers:
        return False
    return experiment.mode == "server"


def _can_all_reduce(all_reduced: Experiment) -> bool:
    """Return whether all-reduce is certain to give the server's result, and to suit the model."""
    if all_reduced.problem.model.backend.observed:  # its commits are on the host
        return False
    if all_reduced.spec.execution.devices.is_sharded:  # its center may not fit on one GPU
        return False
    try:
        support.require(all_reduced.config, all_reduced.method.optimizer)
        properties.require_mode(all_reduced)
    except ConfigError:
        return False
    return not warn_of_undeclared(all_reduced)

"""How a run recovers from a lost worker or host: which way, with which checkpoints, and waiting for a new host."""

import time
from collections.abc import Callable, Iterable

from distopt.errors import DistoptError
from distopt.launchers.ray.hosts import nodes
from distopt.launchers.ray.hosts.layout import Layout, layout
from distopt.launchers.ray.hosts.placement import require_room
from distopt.records import Interrupted
from distopt.training.plan.experiment import Experiment

POLL_S = 1.0
CHECKPOINT_S = 60.0  # between the checkpoints that restarts need, if none are asked for


def plan_recovery(experiment: Experiment, needs_restart: bool) -> Experiment:
    """Return the experiment that replaces workers by restarting all actors from a checkpoint, if it `needs_restart`."""
    if not (needs_restart and experiment.spec.execution.faults.replaces_workers):
        return experiment
    if not experiment.spec.limits.checkpoints.is_asked:
        experiment = experiment.with_settings({"checkpoint.seconds": CHECKPOINT_S})
    execution = experiment.spec.execution
    execution = execution._replace(faults=execution.faults._replace(restarts_all=True))
    return experiment._replace(spec=experiment.spec._replace(execution=execution))


def wait_for_room(
    experiment: Experiment,
    previous: Layout,
    interrupted: Interrupted,
    list_reserved: Callable[[], Iterable[str]] = tuple,
) -> bool:
    """Wait up to `launcher.timeout` until the cluster can host a run again; return whether it can.

    Args:
        experiment: the run.
        previous: its worker actors so far.
        interrupted: whether the user wants to stop.
        list_reserved: returns the nodes of the resources that the run keeps, which Ray moves off a lost node.
    """
    deadline = time.monotonic() + experiment.spec.execution.faults.timeout_s
    while not (_has_room(experiment, previous) and all(map(_is_alive, list_reserved()))):
        if interrupted() or time.monotonic() > deadline:
            return False
        time.sleep(POLL_S)
    return True


def _is_alive(node_id: str) -> bool:
    import ray

    return any(node["Alive"] and node["NodeID"] == node_id for node in ray.nodes())


def _has_room(experiment: Experiment, previous: Layout) -> bool:
    """Return whether the workers fit, on GPUs if they had them, and Ray lists no node that has vanished."""
    import ray

    request = experiment.spec.execution.actors
    available = ray.cluster_resources()
    gpus = available.get("GPU", 0) if previous.gpus else 0
    try:
        planned = layout(experiment, available.get("CPU", 0), gpus, lacking=())
        require_room(request.placement, planned, ray.nodes())
        if request.address and "://" not in request.address:
            nodes.reach(ray.nodes())
    except DistoptError:
        return False
    return bool(planned.gpus) == bool(previous.gpus)

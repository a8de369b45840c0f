"""`cluster.server.colocated=true`: a shard of the server on each node that has workers.

The number of shards is known only once the workers have their nodes. From there on, the run is one of
`launcher.servers`.
"""

from distopt.errors import ConfigError
from distopt.launchers.ray.control.mode import NodeMap
from distopt.launchers.ray.control.server_state import split_states
from distopt.rules import modes
from distopt.training.checks.properties import find_obstacle_to_shards
from distopt.training.checks.warnings import warn_of_undeclared
from distopt.training.plan.experiment import Experiment

ASKED = f"{modes.COLOCATED}=true"


def list_shard_nodes(experiment: Experiment, nodes: NodeMap) -> list[str]:
    """Return the nodes that take shards in turn; the driver's is the first, if it takes any."""
    hosts = nodes.of_workers if experiment.spec.execution.colocates_servers else [nodes.driver, *nodes.alive]
    return sorted(set(hosts), key=lambda node: (node != nodes.driver, node))


def colocate_server(experiment: Experiment, nodes: NodeMap) -> tuple[Experiment, list[str]]:
    """Return the experiment with the shards that it asks for on these nodes, and warnings where it gets others.

    Raises:
        ConfigError: it resumes from a checkpoint of shards, with settings that shards refuse.
    """
    if not experiment.spec.execution.colocates_servers or experiment.mode != "server":
        return experiment, []
    hosts = len(list_shard_nodes(experiment, nodes))
    wanted = min(hosts, experiment.problem.parameters)
    count = len(split_states(experiment.start)) if experiment.start else wanted
    obstacle = find_obstacle_to_shards(experiment) if max(count, wanted) > 1 else None
    if obstacle and experiment.start and count > 1:
        raise ConfigError(f"{ASKED}: the checkpoint has {count} shards, which refuse {obstacle}; resume without it")
    if obstacle:
        return experiment, [f"{ASKED}: the run has one server, on the driver's node, since shards refuse {obstacle}"]
    warnings = []
    if count != wanted:
        warnings.append(f"{ASKED}: the run keeps its checkpoint's number of servers, {count}, instead of {wanted}")
    elif hosts == 1:
        warnings.append(f"{ASKED}: all workers share one node, so the run has one server, on the driver's node")
    elif count < hosts:
        warnings.append(f"{ASKED}: the model has parameters for only {count} of the {hosts} shards")
    if count == 1:
        return experiment, warnings
    sharded = experiment.with_settings({"launcher.servers": count})
    return sharded, warnings + warn_of_undeclared(sharded)

"""All-reduce: workers sum their commits with collectives, and each applies the update."""

from distopt.launchers.ray.control.mode import Mode, NodeMap, ServerSpec
from distopt.launchers.ray.hosts.host import CoordinatorHost
from distopt.launchers.ray.modes.allreduce.backend import Coordinator
from distopt.launchers.ray.modes.allreduce.client import AllReduceClient
from distopt.launchers.ray.protocol import ServerSetup
from distopt.training.plan.experiment import Experiment


class AllReduce(Mode):
    """A coordinator records the commits, and plans each update while its collective runs."""

    client = AllReduceClient
    deadlocks = True
    restarts = True  # JAX cannot add a process to a group

    @classmethod
    def plan_servers(cls, experiment: Experiment, setup: ServerSetup, nodes: NodeMap) -> list[ServerSpec]:
        """Return the coordinator, on the driver's node."""
        return [ServerSpec(Coordinator, setup, nodes.driver, CoordinatorHost)]

    @classmethod
    def list_extra_traffic(cls, experiment: Experiment) -> list[str]:
        """Return what a target costs."""
        warnings = []
        if experiment.evaluation.goals:
            warnings.append(
                f"{experiment.evaluation.goals[0].key} needs evaluations during training. Unless a worker is on the "
                "driver's node, each evaluated round waits for an upload of the center, which is not in bytes_up"
            )
        return warnings

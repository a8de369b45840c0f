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

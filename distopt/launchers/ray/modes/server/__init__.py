"""One parameter server."""

from distopt.launchers.ray.control.mode import Mode, NodeMap, ServerSpec
from distopt.launchers.ray.modes.server.backend import ParameterServer
from distopt.launchers.ray.modes.server.client import ServerClient
from distopt.launchers.ray.modes.server.held_states import list_state_traffic
from distopt.launchers.ray.protocol import ServerSetup
from distopt.training.plan.experiment import Experiment


class SingleServer(Mode):
    """Workers send their commits to one server."""

    client = ServerClient

    @classmethod
    def plan_servers(cls, experiment: Experiment, setup: ServerSetup, nodes: NodeMap) -> list[ServerSpec]:
        """Return the server, on the driver's node."""
        return [ServerSpec(ParameterServer, setup, nodes.driver)]

    @classmethod
    def list_extra_traffic(cls, experiment: Experiment) -> list[str]:
        """Return what recovery from a lost worker costs."""
        return list_state_traffic(experiment)

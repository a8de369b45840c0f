"""Gossip: workers exchange with their neighbours."""

from collections.abc import Sequence

from distopt.launchers.ray.control.mode import Mode, NodeMap, ServerSpec
from distopt.launchers.ray.hosts.calls import StartupWaiter
from distopt.launchers.ray.hosts.host import RegistryHost
from distopt.launchers.ray.modes.gossip.client import GossipClient
from distopt.launchers.ray.modes.gossip.meetings import MeetingRegistry
from distopt.launchers.ray.modes.gossip.protocol import PeerApi, RegistryApi
from distopt.launchers.ray.modes.gossip.rounds import RoundRegistry
from distopt.launchers.ray.protocol import ServerSetup, WorkerApi
from distopt.records import Row
from distopt.rules import Params
from distopt.training.plan.experiment import Experiment


class Gossip(Mode):
    """A registry gives the workers their turns."""

    client = GossipClient

    @classmethod
    def plan_servers(cls, experiment: Experiment, setup: ServerSetup, nodes: NodeMap) -> list[ServerSpec]:
        """Return the registry, on the driver's node."""
        peering = experiment.method.peering
        backend = MeetingRegistry if peering and peering.meetings else RoundRegistry
        return [ServerSpec(backend, setup, nodes.driver, RegistryHost)]

    def connect_across_nodes(self, workers: Sequence[WorkerApi], waiter: StartupWaiter) -> None:
        """Connect the worker actors to each other."""
        peers = [worker.link.actor for worker in workers]
        waiter.gather([PeerApi(worker.link).connect_peers.submit(peers) for worker in workers])

    def fetch_center(self, index: int) -> Params:
        """Return the mean of the replicas."""
        return RegistryApi(self.first_server.link).fetch_mean_replica(index)

    def describe(self) -> Row:
        """Return what `run.json` says about the registry and the topology."""
        assert self.experiment.method.peering, "else there is a server"
        topology = self.experiment.method.peering.topology
        return super().describe() | {"topology": {"name": topology.name, "directed": topology.directed}}

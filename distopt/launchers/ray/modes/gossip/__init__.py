"""Gossip: workers exchange with their neighbours."""

from collections.abc import Sequence

from distopt.launchers.ray.control.client import Client
from distopt.launchers.ray.control.mode import Mode, NodeMap, ServerSpec
from distopt.launchers.ray.hosts.calls import StartupWaiter
from distopt.launchers.ray.hosts.host import RegistryHost
from distopt.launchers.ray.modes.gossip.backend import Registry
from distopt.launchers.ray.modes.gossip.client import GossipClient
from distopt.launchers.ray.modes.gossip.meetings import MeetingRegistry
from distopt.launchers.ray.modes.gossip.protocol import RegistryApi
from distopt.launchers.ray.modes.gossip.pushed.backend import PushRegistry
from distopt.launchers.ray.modes.gossip.pushed.client import PushClient
from distopt.launchers.ray.modes.gossip.pushed.protocol import Peer, PeerApi
from distopt.launchers.ray.modes.gossip.rounds import RoundRegistry
from distopt.launchers.ray.protocol import ServerSetup, WorkerApi
from distopt.records import Row
from distopt.rules import Params
from distopt.training.plan.experiment import Experiment


class Gossip(Mode):
    """A registry records the commits. It also holds the messages, unless workers push them to each other."""

    client = GossipClient

    @classmethod
    def choose_client(cls, experiment: Experiment, nodes: NodeMap) -> type[Client]:
        """Let workers push their messages, if they can and the registry's shared memory does not reach them all."""
        spans_nodes = set(nodes.of_workers) != {nodes.driver}
        return PushClient if spans_nodes and _can_push(experiment) else cls.client

    @classmethod
    def plan_servers(cls, experiment: Experiment, setup: ServerSetup, nodes: NodeMap) -> list[ServerSpec]:
        """Return the registry, on the driver's node."""
        backend: type[Registry] = MeetingRegistry if _has_meetings(experiment) else RoundRegistry
        if cls.choose_client(experiment, nodes) is PushClient:
            backend = PushRegistry
        return [ServerSpec(backend, setup, nodes.driver, RegistryHost)]

    @classmethod
    def list_extra_traffic(cls, experiment: Experiment) -> list[str]:
        """Return warnings of what passes through the driver's node."""
        on_loss = experiment.config["launcher"]["on_worker_loss"]
        warnings = []
        if _has_meetings(experiment):
            warnings.append(
                f"optimizer={experiment.config['optimizer']['name']}: all replicas are kept on the driver's node, so "
                "every exchange uses that node's link; simulation assumes direct links between the workers"
            )
        elif not _can_push(experiment):
            warnings.append(
                f"launcher.on_worker_loss={on_loss}: messages and evaluated replicas must outlive their workers, so "
                "they pass through the driver's node, and every round waits for it; that counts as training time, but "
                "not in bytes_up. With launcher.on_worker_loss=fail, messages go straight to the neighbours"
            )
        elif experiment.evaluation.goals:
            warnings.append(
                f"{experiment.evaluation.goals[0].key} needs evaluations during training, so each worker uploads its "
                "replica after every evaluated round; that takes bandwidth from training, and bytes_up does not count "
                "it. Evaluate less often with evaluate.every"
            )
        return warnings

    def connect_across_nodes(self, workers: Sequence[WorkerApi], waiter: StartupWaiter) -> None:
        """Connect the worker actors to each other, if they push their messages."""
        if not _can_push(self.experiment):
            return
        actors = [PeerApi(worker.link) for worker in workers]
        addresses = waiter.gather([actor.open_inbox.submit() for actor in actors])
        peers = [Peer(actor.link.actor, address) for actor, address in zip(actors, addresses, strict=True)]
        waiter.gather([actor.connect_peers.submit(peers) for actor in actors])

    def fetch_center(self, index: int) -> Params:
        """Return the mean of the replicas."""
        return RegistryApi(self.first_server.link).fetch_mean_replica(index)

    def describe(self) -> Row:
        """Return what `run.json` says about the registry and the topology."""
        assert self.experiment.method.peering, "else there is a server"
        topology = self.experiment.method.peering.topology
        return super().describe() | {"topology": {"name": topology.name, "directed": topology.directed}}


def _has_meetings(experiment: Experiment) -> bool:
    return bool(experiment.method.peering and experiment.method.peering.meetings)


def _can_push(experiment: Experiment) -> bool:
    """Return whether a run has rounds whose messages need not outlive their senders."""
    return not _has_meetings(experiment) and experiment.config["launcher"]["on_worker_loss"] == "fail"

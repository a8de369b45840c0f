"""Gossip: workers exchange with their neighbours."""

from collections.abc import Sequence

from distopt.launchers.ray.control import local_state
from distopt.launchers.ray.control.client import Client
from distopt.launchers.ray.control.mode import Mode, NodeMap, ServerSpec
from distopt.launchers.ray.hosts.calls import StartupWaiter
from distopt.launchers.ray.hosts.host import RegistryHost
from distopt.launchers.ray.modes.gossip.backend import Registry
from distopt.launchers.ray.modes.gossip.client import RoundClient
from distopt.launchers.ray.modes.gossip.meetings import MeetingServer
from distopt.launchers.ray.modes.gossip.protocol import RegistryApi
from distopt.launchers.ray.modes.gossip.pushed.backend import PushRegistry
from distopt.launchers.ray.modes.gossip.pushed.client import PushClient
from distopt.launchers.ray.modes.gossip.pushed.protocol import Peer, PeerApi
from distopt.launchers.ray.modes.gossip.rounds import RoundRegistry
from distopt.launchers.ray.modes.server.client import ServerClient
from distopt.launchers.ray.modes.server.held_states import list_state_traffic
from distopt.launchers.ray.protocol import ServerSetup, WorkerApi
from distopt.records import Row
from distopt.rules import Params
from distopt.system.files.untrusted import in_words
from distopt.training.plan.experiment import Experiment
from distopt.trees import tree_bytes


class Gossip(Mode):
    """A registry records the commits. It also holds the messages, unless workers push them to each other."""

    client = RoundClient

    @classmethod
    def choose_client(cls, experiment: Experiment, nodes: NodeMap) -> type[Client]:
        """Return the client that suits the registry."""
        return _choose_protocol(experiment, nodes)[1]

    @classmethod
    def plan_servers(cls, experiment: Experiment, setup: ServerSetup, nodes: NodeMap) -> list[ServerSpec]:
        """Return the registry, on the driver's node."""
        backend, _ = _choose_protocol(experiment, nodes)
        return [ServerSpec(backend, setup, nodes.driver, RegistryHost)]

    @classmethod
    def list_extra_traffic(cls, experiment: Experiment) -> list[str]:
        """Return warnings of what passes through the driver's node."""
        on_loss = experiment.spec.execution.faults.on_worker_loss
        warnings = []
        if _has_meetings(experiment):
            warnings.append(
                f"optimizer={experiment.spec.recipe.optimizer.name}: all replicas are kept on the driver's node, so "
                "every exchange uses that node's link; simulation assumes direct links between the workers"
            )
            warnings += list_state_traffic(experiment)
        elif not _can_push(experiment):
            state_bytes = tree_bytes(local_state.layout(experiment))
            state = f", and each commit carries {in_words(state_bytes)} of state" if state_bytes else ""
            warnings.append(
                f"launcher.on_worker_loss={on_loss}: every round waits for the driver's node, which relays all "
                f"messages and takes the evaluated replicas{state}; that takes time and is not in bytes_up. "
                "To time the method alone, set launcher.on_worker_loss=fail"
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

    def needs_replacement_for_checkpoint(self, *, spans_nodes: bool) -> bool:
        """Return whether the registry has a lost worker's state, from which it must reach the others' round."""
        has_states = bool(local_state.slot_layout(self.experiment)) and not spans_nodes
        return has_states and not _has_meetings(self.experiment)

    def fetch_center(self, index: int) -> Params:
        """Return the mean of the replicas."""
        return RegistryApi(self.first_server.link).fetch_mean_replica(index)

    def describe(self) -> Row:
        """Return what `run.json` says about the registry and the topology."""
        assert self.experiment.method.peering, "else there is a server"
        topology = self.experiment.method.peering.topology
        return super().describe() | {"topology": {"name": topology.name, "directed": topology.directed}}


def _choose_protocol(experiment: Experiment, nodes: NodeMap) -> tuple[type[Registry], type[Client]]:
    """Return the registry and the client of a run on some nodes."""
    spans_nodes = set(nodes.of_workers) != {nodes.driver}
    if _has_meetings(experiment):
        return MeetingServer, ServerClient
    return (PushRegistry, PushClient) if spans_nodes and _can_push(experiment) else (RoundRegistry, RoundClient)


def _has_meetings(experiment: Experiment) -> bool:
    return bool(experiment.method.peering and experiment.method.peering.meetings)


def _can_push(experiment: Experiment) -> bool:
    """Return whether a run has rounds whose messages need not outlive their senders."""
    return not _has_meetings(experiment) and not experiment.spec.execution.faults.survives_worker_loss

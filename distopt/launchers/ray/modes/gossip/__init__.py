"""Gossip: workers exchange with their neighbours."""

from collections.abc import Callable
from typing import Any

from distopt.launchers.ray.control.mode import Mode
from distopt.launchers.ray.hosts.host import RegistryHost
from distopt.launchers.ray.modes.gossip.client import GossipClient
from distopt.launchers.ray.modes.gossip.meetings import Meetings
from distopt.launchers.ray.modes.gossip.rounds import Rounds
from distopt.training.plan.experiment import Experiment


class Gossip(Mode):
    """A registry gives the workers their turns."""

    client, host = GossipClient, RegistryHost

    def __init__(self, experiment: Experiment, ask: Callable[..., Any]) -> None:
        super().__init__(experiment, ask)
        self.backend = Meetings if experiment.method.peering and experiment.method.peering.meetings else Rounds

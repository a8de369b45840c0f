"""Gossip: workers exchange with their neighbours."""

from distopt.launchers.ray.control.mode import Mode
from distopt.launchers.ray.hosts.host import RegistryHost
from distopt.launchers.ray.modes.gossip.backend import Registry
from distopt.launchers.ray.modes.gossip.client import GossipClient


class Gossip(Mode):
    """A registry gives the workers their turns."""

    backend, client, host = Registry, GossipClient, RegistryHost

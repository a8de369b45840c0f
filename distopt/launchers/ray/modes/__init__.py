"""The exchange modes. Each folder has a `Mode` for the driver, a `Backend` for servers, a `Client` for workers.

Its `protocol.py` declares the remote calls between them.
"""

from distopt.launchers.ray.control.mode import Mode
from distopt.launchers.ray.modes.allreduce import AllReduce
from distopt.launchers.ray.modes.gossip import Gossip
from distopt.launchers.ray.modes.regions import Regional
from distopt.launchers.ray.modes.server import SingleServer
from distopt.launchers.ray.modes.shards import Sharded
from distopt.rules.modes import ModeName

MODES: dict[ModeName, type[Mode]] = {
    "server": SingleServer,
    "shards": Sharded,
    "allreduce": AllReduce,
    "regions": Regional,
    "gossip": Gossip,
}

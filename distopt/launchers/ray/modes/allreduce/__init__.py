"""All-reduce: workers sum their commits with collectives, and each applies the update."""

from distopt.launchers.ray.control.mode import Mode
from distopt.launchers.ray.hosts.host import CoordinatorHost
from distopt.launchers.ray.modes.allreduce.backend import Coordinator
from distopt.launchers.ray.modes.allreduce.client import AllReduceClient


class AllReduce(Mode):
    """A coordinator admits the workers to each collective."""

    backend, client, host = Coordinator, AllReduceClient, CoordinatorHost
    deadlocks = restarts = True  # JAX cannot add a process to a group

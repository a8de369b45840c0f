"""One parameter server."""

from distopt.launchers.ray.control.mode import Mode
from distopt.launchers.ray.modes.server.backend import ParameterServer
from distopt.launchers.ray.modes.server.client import ServerClient


class SingleServer(Mode):
    """Workers send their commits to one server."""

    backend, client = ParameterServer, ServerClient

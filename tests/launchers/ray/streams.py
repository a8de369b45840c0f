"""A service on loopback, with an event loop in a thread, for tests of streams without Ray."""

import asyncio
import threading
from contextlib import contextmanager
from unittest import mock

from distopt.launchers.ray.transport import sockets
from distopt.launchers.ray.transport.link import Link
from scripts.tools.processes import LIMIT_S


class LoopLink(Link):
    """Its streams are real. What Ray would carry goes straight to the service's event loop, and is noted."""

    def __init__(self, service, loop, chaos=None):
        super().__init__(None, chaos)
        self.service, self.loop, self.over_ray = service, loop, []

    def submit(self, request):
        self.over_ray.append(request.name.rpartition(".")[2])
        return asyncio.run_coroutine_threadsafe(self.service.dispatch(request.name, *request.arguments), self.loop)

    def _wait_for_ray(self, request, reference):
        return reference.result(LIMIT_S)


@contextmanager
def serve(service, chaos=None):
    """Yield a link to a service."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        with (
            mock.patch("ray.util.get_node_ip_address", return_value="127.0.0.1"),
            mock.patch.object(sockets, "warnings", set()),
        ):
            yield LoopLink(service, loop, chaos)
    finally:
        service.close_port()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()

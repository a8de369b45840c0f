"""A process's connection to the server: each call takes effect once, even if messages get lost on the way.

Calls go directly to a server of the same node, and over Ray to any other, or once a direct one has failed.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from distopt.launchers.ray.transport.direct import Broken, Caller
from distopt.launchers.ray.transport.faults import Chaos

ATTEMPTS = 100
LONGEST_WAIT_S = 2.0


class Link:
    """Calls methods of the server actor that recognize a call they have answered before."""

    def __init__(self, server: Any, chaos: Mapping[str, Any] | None = None, process: int = 0) -> None:
        self.server = server
        self.chaos = Chaos(chaos, process) if chaos else None
        self._direct: Caller | None = None
        self._counting = threading.Lock()
        self.calls = self.repeated = 0

    def open(self, callers: int = 1) -> "Link":
        """Call directly from now on if the server is on this node, connected for so many threads; return this link."""
        import ray
        from ray.exceptions import ActorUnavailableError

        with suppress(ActorUnavailableError, Broken):
            address = ray.get(self.server.entrance.remote(ray.get_runtime_context().get_node_id()))
            if address:
                self._direct = Caller(address)
                self._direct.connect(callers)
        return self

    def __call__(self, method: str, *arguments: Any) -> Any:
        """Repeat a call until its outcome is known.

        Raises:
            TimeoutError: it is unknown after `ATTEMPTS` attempts.
        """
        from ray.exceptions import ActorUnavailableError

        for attempt in range(ATTEMPTS):
            with self._counting:
                self.calls += 1
                self.repeated += attempt > 0
            try:
                return self._call(method, *arguments)
            except ActorUnavailableError:  # it may have taken effect or not
                time.sleep(min(0.05 * 2**attempt, LONGEST_WAIT_S))
        raise TimeoutError(f"the server does not answer `{method}`")

    def _call(self, method: str, *arguments: Any) -> Any:
        import ray
        from ray.exceptions import ActorUnavailableError

        send: Callable[..., Any] = self.server.call.remote
        receive: Callable[[Any], Any] = ray.get
        if direct := self._direct:  # another thread may find it broken meanwhile
            send, receive = direct.send, direct.receive
        try:
            if self.chaos is None:
                return receive(send(method, *arguments))
            lost = partial(ActorUnavailableError, actor_id=None)
            return self.chaos(lambda: send(method, *arguments), receive, lost)
        except Broken:
            self._direct = None  # Ray says what has become of the server
            raise ActorUnavailableError("the direct connection has ended", None) from None


async def ask(actor: Any, method: str, *arguments: Any) -> Any:
    """Call a method of an actor from another one, whose other calls are served meanwhile; see `Link`."""
    from ray.exceptions import ActorUnavailableError

    for attempt in range(ATTEMPTS):
        try:
            return await actor.call.remote(method, *arguments)
        except ActorUnavailableError:
            await asyncio.sleep(min(0.05 * 2**attempt, LONGEST_WAIT_S))
    raise TimeoutError(f"an actor does not answer `{method}`")


async def ping_all(actors: Sequence[Any]) -> None:
    """Call some actors once, since Ray connects two processes only at their first call."""
    await asyncio.gather(*(ask(actor, "ping") for actor in actors))

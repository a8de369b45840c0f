"""How a remote call reaches an actor: the choice of the transport, and the retries.

Ray executes a call at most once, and raises `ActorUnavailableError` if it cannot tell whether it did. Links then send
the call again, so every call that they repeat must be idempotent.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple, Protocol, Self, TypeAlias

from distopt.errors import DistoptError
from distopt.launchers.ray.transport.direct import Broken, Caller
from distopt.launchers.ray.transport.faults import Chaos
from distopt.system import model_errors

ATTEMPTS = 100
FIRST_WAIT_S = 0.05  # before a retry; it doubles with each attempt
LONGEST_WAIT_S = 2.0
POLL_S = 0.2

Reference: TypeAlias = Any  # a `ray.ObjectRef`


class RayMethod(Protocol):
    """A method of a Ray actor."""

    def remote(self, *arguments: object) -> Reference:
        """Send a call, and return a reference to its result."""


class Actor(Protocol):
    """Ray's handle of a `Host`. It can be sent to other processes, which wrap it in a link of their own."""

    call: RayMethod
    entrance: RayMethod
    vacate: RayMethod
    rehost: RayMethod


class Request(NamedTuple):
    """A remote call as it travels."""

    name: str
    arguments: tuple[object, ...] = ()


class Lost(DistoptError):
    """An actor that is needed is gone."""


class Link:
    """The connection from one actor to another. Calls go over Ray, or over a Unix socket after `open`.

    Args:
        actor: the actor that is called.
        chaos: `launcher.chaos`, the faults to inject into blocking calls.
        process: tells this process's faults from those of the others.
    """

    def __init__(self, actor: Actor, chaos: Mapping[str, float] | None = None, process: int = 0) -> None:
        self.actor = actor
        self.chaos = Chaos(chaos, process) if chaos else None
        self.calls = 0
        self.retries = 0
        self._direct: Caller | None = None
        self._counting = threading.Lock()

    def open(self, callers: int = 1) -> Self:
        """Connect so many threads directly if the actor is on this node; return this link."""
        import ray
        from ray.exceptions import ActorUnavailableError

        with suppress(ActorUnavailableError, Broken):
            address = ray.get(self.actor.entrance.remote(ray.get_runtime_context().get_node_id()))
            if address:
                self._direct = Caller(address)
                self._direct.connect(callers)
        return self

    def submit(self, request: Request) -> Reference:
        """Send a call once, over Ray, and return a reference to its result."""
        return self.actor.call.remote(request.name, *request.arguments)

    def call(self, request: Request) -> Any:
        """Repeat a call until its outcome is known; raises TimeoutError after `ATTEMPTS` attempts."""
        from ray.exceptions import ActorUnavailableError

        for attempt, wait_s in enumerate(_list_waits()):
            self.count_call(is_retry=attempt > 0)
            try:
                return self._call_once(request)
            except ActorUnavailableError:
                time.sleep(wait_s)
        raise TimeoutError(f"the server does not answer `{request.name}`")

    def count_call(self, is_retry: bool = False) -> None:
        """Count a blocking call, for `run.json`."""
        with self._counting:
            self.calls += 1
            self.retries += is_retry

    async def call_async(self, request: Request) -> Any:
        """Repeat a call over Ray until its outcome is known, while the caller's event loop serves other calls."""
        from ray.exceptions import ActorUnavailableError

        for wait_s in _list_waits():
            try:
                return await self.submit(request)
            except ActorUnavailableError:
                await asyncio.sleep(wait_s)
        raise TimeoutError(f"an actor does not answer `{request.name}`")

    def _call_once(self, request: Request) -> Any:
        import ray
        from ray.exceptions import ActorUnavailableError

        send: Callable[[], Any] = partial(self.submit, request)
        receive: Callable[[Any], Any] = ray.get
        if direct := self._direct:  # another thread may find it broken meanwhile
            send = partial(direct.send, request.name, *request.arguments)
            receive = direct.receive
        try:
            if self.chaos is None:
                return receive(send())
            return self.chaos(send, receive, partial(ActorUnavailableError, actor_id=None))
        except Broken:
            self._direct = None  # Ray says what has become of the actor
            raise ActorUnavailableError("the direct connection has ended", None) from None


class DriverLink(Link):
    """The connection from the driver to an actor, which must answer within `launcher.timeout` seconds."""

    def __init__(self, actor: Actor, timeout_s: float) -> None:
        super().__init__(actor)
        self._timeout_s = timeout_s

    def call(self, request: Request) -> Any:
        """Repeat a call until its result arrives; raises Lost if the actor fails, is gone, or stays silent."""
        import ray
        from ray.exceptions import ActorUnavailableError, RayError

        deadline = time.monotonic() + self._timeout_s
        while True:
            try:
                return ray.get(self.submit(request), timeout=self._timeout_s)
            except ActorUnavailableError as error:
                if time.monotonic() > deadline:
                    raise Lost(describe_failure(error)) from None
                time.sleep(POLL_S)
            except RayError as error:
                raise Lost(describe_failure(error)) from None


def describe_failure(error: Exception) -> str:
    """Return the line of an actor's error that says what happened; of an error in the user's model, its traceback."""
    cause = getattr(error, "cause", None) or error
    if message := model_errors.describe_error(cause):
        return message
    lines = [line.rstrip() for line in str(cause).splitlines() if line.strip()]
    frames = [index for index, line in enumerate(lines) if line.startswith("  File ")]
    if frames:  # the actor's constructor failed, and the error stands below its traceback
        return next((line for line in lines[frames[-1] :] if not line.startswith(" ")), lines[0])
    return f"{type(cause).__name__}: {lines[0].strip() if lines else ''}"


def _list_waits() -> Iterator[float]:
    """Yield the seconds to wait after each failed attempt."""
    for attempt in range(ATTEMPTS):
        yield min(FIRST_WAIT_S * 2**attempt, LONGEST_WAIT_S)

"""How a remote call reaches an actor: the choice of the transport, and the retries.

Ray executes a call at most once, and raises `ActorUnavailableError` if it cannot tell whether it did. Links then send
the call again, so every call that they repeat must be idempotent.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol, Self

from distopt.errors import DistoptError
from distopt.launchers.ray.transport import sockets
from distopt.launchers.ray.transport.direct import Broken, Caller
from distopt.launchers.ray.transport.faults import Chaos
from distopt.system import model_errors

if TYPE_CHECKING:  # it imports NumPy: see `hosts/host.py`
    from distopt.launchers.ray.transport.stream import StreamCaller

ATTEMPTS = 100
FIRST_WAIT_S = 0.05  # before a retry; it doubles with each attempt
LONGEST_WAIT_S = 2.0
POLL_S = 0.2

type Reference = Any  # a `ray.ObjectRef`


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


class Cargo(Enum):
    """The arrays in a call or its result, which decide its transport."""

    NONE = auto()  # over Ray, or within a node directly
    MESSAGES = auto()  # of a round: on a stream, or within a node directly
    STATES = auto()  # or checkpoints, snapshots and centers: always on a stream, which bounds their memory


class Request(NamedTuple):
    """A remote call as it travels."""

    name: str
    arguments: tuple[object, ...] = ()
    cargo: Cargo = Cargo.NONE


OPEN_PORT = Request("ActorApi.open_port")


class Lost(DistoptError):
    """An actor that is needed is gone."""


class Link:
    """The connection from one actor to another. A call's `Cargo` decides how it travels.

    Args:
        actor: the actor that is called.
        chaos: `launcher.chaos`, the faults to inject into blocking calls.
        process: tells this process's faults from those of the others.
    """

    def __init__(self, actor: Actor, chaos: Mapping[str, float] | None = None, process: int = 0) -> None:
        self.actor = actor
        self.chaos = Chaos(chaos, process) if chaos else None
        self.host: str | None = None  # of an actor on another node than the driver, once it has answered
        self.role: str | None = None  # what the driver's errors call the actor, unless its caller names it
        self.calls = 0
        self.retries = 0
        self._direct: Caller | None = None
        self._streams: StreamCaller | None = None
        self._knows_port = False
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

    def open_streams(self, callers: int) -> None:
        """Open the streams of so many threads before their first messages, unless these travel directly."""
        from ray.exceptions import ActorUnavailableError

        with suppress(ActorUnavailableError):
            if self._direct is None and (streams := self._find_streams()):
                streams.connect(callers)
                self._warn_of_streams()

    @property
    def has_streams(self) -> bool:
        """Whether streams were opened, and have not been given up."""
        return self._streams is not None and self._streams.is_reachable

    def _find_streams(self) -> "StreamCaller | None":
        """Return the caller of the actor's port, if that is reachable."""
        if not self._knows_port:
            from distopt.launchers.ray.transport.stream import StreamCaller

            port = self._wait_for_ray(OPEN_PORT, self.submit(OPEN_PORT))
            self._streams = self._streams or (port and StreamCaller(port))
            self._knows_port = True
        if self._streams:
            self._streams.reconnect_if_due()
        return self._streams if self.has_streams else None

    def _warn_of_streams(self) -> None:
        if self._streams and self._streams.problem:
            sockets.warnings.add(self._streams.problem)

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

    def name_host(self, problem: str) -> str:
        """Return a problem of the actor, with its host if that is known."""
        return f"{problem} (host {self.host})" if self.host else problem

    async def call_async(self, request: Request) -> Any:
        """Repeat a call until its outcome is known, while the caller's event loop serves other calls."""
        from ray.exceptions import ActorUnavailableError

        if request.cargo is not Cargo.NONE:
            return await asyncio.wrap_future(start_thread(partial(self.call, request)))
        for wait_s in _list_waits():
            try:
                return await self.submit(request)
            except ActorUnavailableError:
                await asyncio.sleep(wait_s)
        raise TimeoutError(f"an actor does not answer `{request.name}`")

    def _call_once(self, request: Request) -> Any:
        from ray.exceptions import ActorUnavailableError

        caller: Caller | StreamCaller | None = None if request.cargo is Cargo.STATES else self._direct
        if caller is None and request.cargo is not Cargo.NONE:
            caller = self._find_streams()
        send = partial(caller.send, request.name, *request.arguments) if caller else partial(self.submit, request)
        receive: Callable[[Any], Any] = caller.receive if caller else partial(self._wait_for_ray, request)
        unknown = partial(ActorUnavailableError, actor_id=None)
        try:
            result = self.chaos(send, receive, unknown) if self.chaos else receive(send())
        except Broken:
            if caller is self._direct:
                self._direct = None  # Ray says what has become of the actor
            raise unknown((self._streams and self._streams.problem) or "the direct connection has ended") from None
        self._warn_of_streams()  # only now, since a lost actor breaks its streams too
        return result

    def _wait_for_ray(self, request: Request, reference: Reference) -> Any:
        import ray

        return ray.get(reference)


class DriverLink(Link):
    """The connection from the driver to an actor, which may be silent for `launcher.timeout` seconds."""

    def __init__(self, actor: Actor, timeout_s: float) -> None:
        super().__init__(actor)
        self._timeout_s = timeout_s

    def call(self, request: Request) -> Any:
        """Repeat a call until its result arrives; raises Lost if the actor fails, is gone, or stays silent."""
        from ray.exceptions import ActorUnavailableError, RayError

        deadline = None
        while True:
            try:
                return self._call_once(request)
            except ActorUnavailableError as error:
                deadline = deadline or time.monotonic() + self._timeout_s
                if time.monotonic() > deadline:
                    raise Lost(self._describe_loss(error)) from None
                time.sleep(POLL_S)
            except (RayError, RuntimeError) as error:
                raise Lost(self._describe_loss(error)) from None

    def _describe_loss(self, error: BaseException) -> str:
        silence = f"no answer within launcher.timeout={self._timeout_s:g} seconds; raise that if it is only slow"
        problem = silence if isinstance(error, TimeoutError) else describe_failure(error)
        return self.name_host(f"{self.role}: {problem}" if self.role else problem)

    def _wait_for_ray(self, request: Request, reference: Reference) -> Any:
        """Return a result. One with arrays may take as long as the actor answers other calls."""
        import ray

        while request.cargo is not Cargo.NONE and not ray.wait([reference], timeout=self._timeout_s)[0]:
            self.call(OPEN_PORT)
        return ray.get(reference, timeout=self._timeout_s)


def start_thread[Result](task: Callable[[], Result]) -> Future[Result]:
    """Begin a task in a thread of its own: in a pool, a call could wait for one that waits for it."""
    executor = ThreadPoolExecutor(1)
    future = executor.submit(task)
    executor.shutdown(wait=False)
    return future


def describe_failure(error: BaseException) -> str:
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

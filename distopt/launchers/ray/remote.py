"""Typed remote calls. A call is declared once, and mypy checks its callers and its implementation against that.

    class CounterApi(ActorApi):
        @remote_call
        def add(self, amount: int) -> int: ...

    class Counter(Service):
        @serves(CounterApi.add)
        def add(self, amount: int) -> int: ...

    counter = CounterApi(Link(actor))
    total = counter.add(2)                   # blocks
    total = await counter.add.call_async(2)  # in an actor's event loop
    pending = counter.add.submit(2)          # returns at once

The handle's `Link` chooses the transport, and retries. This module imports neither JAX nor NumPy: see `hosts/host.py`.
"""

import inspect
import os
import time
from collections.abc import Callable, Coroutine, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Concatenate, NamedTuple, Self, overload

from distopt.launchers.ray.stalls import Stall
from distopt.launchers.ray.transport import sockets
from distopt.launchers.ray.transport.link import Cargo, Link, Reference, Request

if TYPE_CHECKING:
    from distopt.launchers.ray.transport.stream import Port, StreamServer

SERVED_CALL = "served_call"  # the attribute in which `serves` notes a call's name


class Stored[Result]:
    """A value in Ray's object store. Records that hold it stay small, and the actors of a node share its arrays."""

    def __init__(self, value: Result) -> None:
        import ray

        self._reference = ray.put(value)

    def fetch(self) -> Result:
        """Return the value."""
        import ray

        return ray.get(self._reference)


class Pending[Result]:
    """A call that was sent over Ray, and whose result may not have arrived."""

    def __init__(self, link: Link, request: Request) -> None:
        self._link = link
        self._request = request
        self.reference: Reference = link.submit(request)

    def poll(self, wait_s: float = 0.0) -> bool:
        """Wait up to `wait_s` for the result or an error, and return whether one is there. A lost call is repeated."""
        import ray
        from ray.exceptions import ActorUnavailableError, RayError

        if not ray.wait([self.reference], timeout=wait_s)[0]:
            return False
        try:
            ray.get(self.reference)
        except ActorUnavailableError:
            time.sleep(wait_s)
            self.reference = self._link.submit(self._request)
            return False
        except RayError:
            return True
        return True

    def get(self, timeout_s: float | None = None) -> Result:
        """Wait for the result; raises Ray's errors."""
        import ray

        return ray.get(self.reference, timeout=timeout_s)


def wait_for_all(calls: Iterable[Pending[Any]], wait_s: float) -> bool:
    """Wait up to `wait_s` until all calls have ended; return whether they have."""
    import ray

    references = [call.reference for call in calls]
    return not (references and ray.wait(references, num_returns=len(references), timeout=wait_s)[1])


class BoundCall[**Arguments, Result]:
    """A remote call of one actor."""

    def __init__(self, link: Link, name: str, signature: inspect.Signature, cargo: Cargo) -> None:
        self._cargo = cargo
        self._link = link
        self._name = name
        self._signature = signature

    def __call__(self, *args: Arguments.args, **kwargs: Arguments.kwargs) -> Result:
        """Call the actor, and wait for the result."""
        return self._link.call(self._make_request(args, kwargs))

    async def call_async(self, *args: Arguments.args, **kwargs: Arguments.kwargs) -> Result:
        """Call the actor from the event loop of another one."""
        return await self._link.call_async(self._make_request(args, kwargs))

    def submit(self, *args: Arguments.args, **kwargs: Arguments.kwargs) -> Pending[Result]:
        """Send the call over Ray without waiting for its result."""
        assert self._cargo is Cargo.NONE, "arrays travel on streams"
        return Pending(self._link, self._make_request(args, kwargs))

    def _make_request(self, args: tuple[object, ...], kwargs: dict[str, object]) -> Request:
        if not kwargs:
            return Request(self._name, args, self._cargo)
        bound = self._signature.bind(None, *args, **kwargs)  # None stands for `self`
        bound.apply_defaults()
        return Request(self._name, bound.args[1:], self._cargo)


class remote_call[**Arguments, Result]:
    """Declares a remote call, as a decorator of a method without a body in a subclass of `Handle`."""

    cargo = Cargo.NONE

    def __init__(self, declaration: Callable[Concatenate[Any, Arguments], Result]) -> None:
        self.name = declaration.__qualname__
        self._signature = inspect.signature(declaration)

    @overload
    def __get__(self, handle: None, owner: type) -> Self: ...

    @overload
    def __get__(self, handle: "Handle", owner: type) -> BoundCall[Arguments, Result]: ...

    def __get__(self, handle: "Handle | None", owner: type) -> Self | BoundCall[Arguments, Result]:
        return self if handle is None else BoundCall(handle.link, self.name, self._signature, self.cargo)


class message_call[**Arguments, Result](remote_call[Arguments, Result]):
    """Declares a remote call that may carry the messages of a round."""

    cargo = Cargo.MESSAGES


class state_call[**Arguments, Result](remote_call[Arguments, Result]):
    """Declares a remote call that carries states, checkpoints, snapshots or centers."""

    cargo = Cargo.STATES


class serves[**Arguments, Result]:
    """Marks the method that implements a remote call. A coroutine may wait while the actor serves other calls."""

    def __init__(self, call: remote_call[Arguments, Result]) -> None:
        self._name = call.name

    @overload
    def __call__[Part](
        self, method: Callable[Concatenate[Part, Arguments], Coroutine[Any, Any, Result]]
    ) -> Callable[Concatenate[Part, Arguments], Coroutine[Any, Any, Result]]: ...

    @overload
    def __call__[Part](
        self, method: Callable[Concatenate[Part, Arguments], Result]
    ) -> Callable[Concatenate[Part, Arguments], Result]: ...

    def __call__(self, method: Callable[..., object]) -> Callable[..., object]:
        """Return the method with its mark."""
        setattr(method, SERVED_CALL, self._name)
        return method


class Handle:
    """The caller's view of an actor. Subclasses declare the calls."""

    def __init__(self, link: Link) -> None:
        self.link = link

    def kill(self) -> None:
        """End the actor's process."""
        import ray

        ray.kill(self.link.actor)


class Location(NamedTuple):
    """Where an actor runs, and how it fares."""

    node: str  # Ray's ID
    pid: int
    host: str = ""  # the address of its node
    warnings: Sequence[str] = ()  # of its process so far
    sent_bytes: int = 0  # on streams
    stalls: Sequence[Stall] = ()  # of its workers


class ActorApi(Handle):
    """What every actor answers."""

    @remote_call
    def ping(self) -> Location:
        """Return where the actor runs. The answer shows that it is alive, and Ray connects two processes for it."""

    @remote_call
    def open_port(self) -> "Port | None":
        """For links: return where the actor serves streams; None if it cannot."""


class Service:
    """The object that an actor hosts. It dispatches each remote call to the method that `serves` it."""

    def __init__(self, timeout_s: float | None = None) -> None:
        self._timeout_s = timeout_s  # `launcher.timeout`
        self._stream_server: StreamServer | None = None
        self._methods: dict[str, Callable[..., object]] = {}
        self.add_part(self)

    def add_part(self, part: object) -> None:
        """Let a part serve its calls. An override of a marked method needs no mark of its own."""
        for cls in type(part).__mro__:
            for attribute, member in vars(cls).items():
                if name := getattr(member, SERVED_CALL, None):
                    self._methods[name] = getattr(part, attribute)

    async def dispatch(self, name: str, *arguments: object) -> object:
        """Carry out a remote call."""
        result = self._methods[name](*arguments)
        return await result if inspect.isawaitable(result) else result

    @serves(ActorApi.ping)
    def locate(self) -> Location:
        """Return where this actor runs."""
        import ray

        node = ray.get_runtime_context().get_node_id()
        return Location(node, os.getpid(), ray.util.get_node_ip_address(), sorted(sockets.warnings), sockets.sent_bytes)

    @serves(ActorApi.open_port)
    def open_port(self) -> "Port | None":
        """Serve streams on the node's address, from the first request on."""
        import ray

        from distopt.launchers.ray.transport.stream import StreamServer

        host = ray.util.get_node_ip_address()
        with sockets.warning_of_no_port(host):
            self._stream_server = self._stream_server or StreamServer(host, self.dispatch, self._timeout_s)
        return self._stream_server.port if self._stream_server else None

    def close_port(self) -> None:
        """End all streams to this service."""
        if self._stream_server:
            self._stream_server.listener.close()

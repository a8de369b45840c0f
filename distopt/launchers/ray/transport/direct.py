"""Calls of an actor from other processes of its node, past Ray.

A call over Ray passes through several threads of both processes, and takes longer than all the rest of a small model's
exchange. Here it is one message to the actor and one back. What a call does is the same either way: it becomes a task
of the actor's event loop.
"""

import asyncio
import hmac
import secrets
import traceback
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from multiprocessing.connection import Client, Connection, Listener
from typing import Any, NamedTuple

from distopt.launchers.ray.transport.listening import listen

KEY_BYTES = 32


class Address(NamedTuple):
    """Where the processes of a node reach an actor; the socket has no file (Linux), so that none is left behind."""

    name: str
    key: bytes


class Broken(Exception):
    """The connection has ended; the call may have taken effect or not."""


class Entrance:
    """Answers calls; a thread for each connection, so that one that is slow or silent holds up nobody else.

    Args:
        call: takes the name of a method and its arguments.
        loop: in which it is called.

    Raises:
        OSError: the system has no such sockets.
    """

    def __init__(self, call: Callable[..., Coroutine[Any, Any, Any]], loop: asyncio.AbstractEventLoop) -> None:
        self._call, self._loop = call, loop
        self.address = Address(f"\0distopt-{secrets.token_hex(16)}", secrets.token_bytes(KEY_BYTES))
        self._listener = Listener(self.address.name, "AF_UNIX", backlog=128)
        listen(self._listener.accept, self._serve, "calls")

    def _serve(self, connection: Connection) -> None:
        """Answer the calls of one connection, until the other end closes it."""
        with connection, suppress(OSError, EOFError):
            if not hmac.compare_digest(connection.recv_bytes(KEY_BYTES), self.address.key):
                return
            while True:
                method, arguments = connection.recv()
                try:
                    answer = True, asyncio.run_coroutine_threadsafe(self._call(method, *arguments), self._loop).result()
                except Exception as error:  # told as text: not every error can be sent
                    answer = False, (f"{type(error).__name__}: {error}", traceback.format_exc())
                connection.send(answer)


class Caller:
    """Calls an actor at its entrance; several threads may use it at a time, and each call has its own connection."""

    def __init__(self, address: Address) -> None:
        self._address = address
        self._idle: deque[Connection] = deque()

    def send(self, method: str, *arguments: Any) -> Connection | None:
        """Send a call; return what brings its answer, or None if the actor cannot be reached any more."""
        try:
            try:
                connection = self._idle.pop()
            except IndexError:
                connection = Client(self._address.name, "AF_UNIX")
                connection.send_bytes(self._address.key)
            connection.send((method, arguments))
        except OSError:
            return None
        return connection

    def receive(self, connection: Connection | None) -> Any:
        """Wait for the answer to a call.

        Raises:
            Broken: there will be none.
            RuntimeError: the call has failed; the text is that of its error.
        """
        if connection is None:
            raise Broken
        try:
            done, answer = connection.recv()
        except (OSError, EOFError):
            raise Broken from None
        self._idle.append(connection)
        if done:
            return answer
        told, where = answer
        error = RuntimeError(told)
        error.add_note(where)
        raise error

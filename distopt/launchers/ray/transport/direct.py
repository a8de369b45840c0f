"""Calls of an actor from other processes of its node, past Ray.

A call over Ray passes through several threads of both processes, and takes longer than all the rest of a small model's
exchange. Here it is one message to the actor and one back. What a call does is the same either way: it becomes a task
of the actor's event loop.
"""

import asyncio
import hmac
import pickle
import secrets
import socket
import struct
import traceback
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import closing, suppress
from typing import Any, NamedTuple

KEY_BYTES = 32
LENGTH = struct.Struct("<Q")  # before each message
GREETING = ""  # the name of a call that the entrance answers itself
BUFFER = 2**22  # bytes that are read ahead of the event loop's task


class Address(NamedTuple):
    """Where the processes of a node reach an actor; the socket has no file (Linux), so that none is left behind."""

    name: str
    key: bytes


class Broken(Exception):
    """The connection has ended; the call may have taken effect or not."""


Dispatch = Callable[..., Coroutine[Any, Any, Any]]  # takes the name of a call and its arguments


async def answer_call(dispatch: Dispatch, message: bytes) -> bytes:
    """Carry out a pickled call, and return its pickled answer."""
    try:
        name, arguments = pickle.loads(message)
        result = None if name == GREETING else await dispatch(name, *arguments)
        return pickle.dumps((True, result), pickle.HIGHEST_PROTOCOL)
    except Exception as error:
        return pickle.dumps(answer_with_error(error))


def answer_with_error(error: Exception) -> tuple[bool, Any]:
    """Return the answer to a call that has failed. The error goes as text, since not all can be pickled."""
    return False, (f"{type(error).__name__}: {error}", "".join(traceback.format_exception(error)))


def read_answer(answer: tuple[bool, Any]) -> Any:
    """Return the result in an unpickled answer; raises RuntimeError with the text of the call's error."""
    has_succeeded, content = answer
    if has_succeeded:
        return content
    message, remote_traceback = content
    error = RuntimeError(message)
    error.add_note(remote_traceback)
    raise error


def _frame(content: bytes) -> bytes:
    return LENGTH.pack(len(content)) + content


class Entrance:
    """Answers calls; a task for each connection, so that one that is slow or silent holds up nobody else.

    Args:
        call: takes the name of a method and its arguments.
        loop: in which it is called.

    Raises:
        OSError: the system has no such sockets.
    """

    def __init__(self, call: Dispatch, loop: asyncio.AbstractEventLoop) -> None:
        self._call = call
        self.address = Address(f"\0distopt-{secrets.token_hex(16)}", secrets.token_bytes(KEY_BYTES))
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(self.address.name)
            listener.listen(128)
            serving = asyncio.start_unix_server(self._serve, sock=listener.dup(), limit=BUFFER)
        self.server = asyncio.run_coroutine_threadsafe(serving, loop)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer the calls of one connection, until the other end closes it."""
        with closing(writer), suppress(OSError, EOFError, asyncio.CancelledError):
            if not hmac.compare_digest(await reader.readexactly(KEY_BYTES), self.address.key):
                return
            while True:
                (length,) = LENGTH.unpack(await reader.readexactly(LENGTH.size))
                writer.write(_frame(await answer_call(self._call, await reader.readexactly(length))))


class Connection:
    """A caller's end, which closes when it is dropped; its methods raise OSError or EOFError."""

    def __init__(self, address: Address) -> None:
        self._socket = socket.socket(socket.AF_UNIX)
        self._incoming = self._socket.makefile("rb")
        self._socket.connect(address.name)
        self._socket.sendall(address.key)

    def send(self, message: Any) -> None:
        """Send a message."""
        self._socket.sendall(_frame(pickle.dumps(message, pickle.HIGHEST_PROTOCOL)))

    def recv(self) -> Any:
        """Wait for a message."""
        (length,) = LENGTH.unpack(self._read(LENGTH.size))
        return pickle.loads(self._read(length))

    def _read(self, size: int) -> bytes:
        if len(found := self._incoming.read(size)) < size:
            raise EOFError
        return found

    def __del__(self) -> None:
        self._incoming.close()
        self._socket.close()


class Caller:
    """Calls an actor at its entrance; several threads may use it at a time, and each call has its own connection."""

    def __init__(self, address: Address) -> None:
        self._address = address
        self._idle: deque[Connection] = deque()

    def connect(self, count: int) -> None:
        """Open connections for so many simultaneous calls, and wait until each is accepted; raises Broken.

        A busy event loop accepts about one connection per pass over the open ones, so a late one waits long.
        """
        for connection in [self.send(GREETING) for _ in range(count)]:
            self.receive(connection)

    def send(self, method: str, *arguments: Any) -> Connection | None:
        """Send a call; return what brings its answer, or None if the actor cannot be reached any more."""
        try:
            try:
                connection = self._idle.pop()
            except IndexError:
                connection = Connection(self._address)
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
            answer = connection.recv()
        except OSError, EOFError:
            raise Broken from None
        self._idle.append(connection)
        return read_answer(answer)

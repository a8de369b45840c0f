"""The server's slots for workers on other nodes: bytes go over a connection of their own, from slot to slot.

Ray would pickle a message, copy it into its object store, copy it from store to store in pieces, and read it there.
Here a worker has slots like the server's on its own node. What it writes into one is sent and received straight into
the server's, and the other way round for replies. The call that decides what the bytes mean follows them on the same
connection, and the reply follows its result. So an exchange takes one round trip.

A connection begins with the server's token. Calls and results are pickled, and signed with a key that never travels on
a stream. Workers get both over Ray. A connection that breaks is given up, and messages then travel by value.
"""

import asyncio
import hmac
import itertools
import math
import pickle
import secrets
import socket
import struct
import weakref
from collections.abc import Iterable, Sequence
from concurrent import futures
from contextlib import suppress
from typing import Any, NamedTuple

import numpy as np

from distopt.launchers.ray.transport.direct import Dispatch, answer_call, read_answer
from distopt.launchers.ray.transport.listening import listen
from distopt.launchers.ray.transport.probe import probe_link
from distopt.launchers.ray.transport.shared_memory import DOWN, KEPT, UP, Slots
from distopt.system.files import scratch

REQUEST = struct.Struct("<BBIQQ")  # operation, kind of slot, worker, sequence number, bytes from the slot's beginning
#: the operations: write a slot, also with a confirmation; read it; make a call, and read the slot after it
UPLOAD, CONFIRMED_UPLOAD, DOWNLOAD, CALL = range(4)
SIGNED_HEAD = struct.Struct("<Q32s")  # the length and the HMAC-SHA256 of a pickle
LONGEST_CALL = 2**24  # bytes that the server reads before it has checked a signature; arrays travel in slots
TOKEN_BYTES = 32
ANSWER_S = 5.0  # seconds in which a connection is made or given up: a firewall may let it wait for ever
HEARTBEAT_S = 1.0  # while a call waits, as for a barrier, so that the worker can tell that from a broken connection
DONE = b"\1"
WAITING = b"\0"


class Address(NamedTuple):
    """Where a server's slots can be reached."""

    host: str
    port: int
    token: bytes
    key: bytes


class SlotPart(NamedTuple):
    """The first bytes of one of a worker's slots."""

    kind: int
    sequence: int
    size: int


def _push(connection: socket.socket, buffer: memoryview | bytes) -> None:
    """Send a buffer; unlike with `sendall`, the connection's timeout is one of silence, however slow the line is."""
    buffer = memoryview(buffer)
    while buffer:
        buffer = buffer[connection.send(buffer) :]


def _fill(connection: socket.socket, buffer: memoryview) -> None:
    """Receive as many bytes as a buffer has; raises ConnectionError if the other end closes before."""
    done = 0
    while done < len(buffer):
        received = connection.recv_into(buffer[done:])
        if not received:
            raise ConnectionError("closed")
        done += received


def _receive(connection: socket.socket, size: int) -> bytes:
    buffer = bytearray(size)
    _fill(connection, memoryview(buffer))
    return bytes(buffer)


def sign_pickle(content: bytes, key: bytes) -> bytes:
    """Return a pickle with its length and signature."""
    return SIGNED_HEAD.pack(len(content), hmac.digest(key, content, "sha256")) + content


def _receive_signed(connection: socket.socket, key: bytes, most_bytes: float = math.inf) -> bytes:
    """Receive a pickle; raises ConnectionError unless it is signed with the key."""
    size, signature = SIGNED_HEAD.unpack(_receive(connection, SIGNED_HEAD.size))
    if size > most_bytes:
        raise ConnectionError("too long")
    content = _receive(connection, size)
    if not hmac.compare_digest(signature, hmac.digest(key, content, "sha256")):
        raise ConnectionError("wrong signature")
    return content


def _stop(listener: socket.socket) -> None:
    with listener, suppress(OSError):
        listener.shutdown(socket.SHUT_RDWR)  # wakes the thread that waits in `accept`


class StreamServer:
    """Lets workers on other nodes use the slots and make calls, as long as the slots live; a thread per connection.

    Args:
        host: the node's address.
        slots: the server's.
        workers: how many there are.
        dispatch: the bound method that carries out a call.
        loop: in which it is called.
    """

    def __init__(
        self, host: str, slots: Slots, workers: int, dispatch: Dispatch, loop: asyncio.AbstractEventLoop
    ) -> None:
        self._slots = weakref.proxy(slots)
        self._dispatch = weakref.WeakMethod(dispatch)  # its service holds the slots
        self._workers = workers
        self._loop = loop
        self._listener = socket.create_server((host, 0))
        weakref.finalize(slots, _stop, self._listener)
        port = self._listener.getsockname()[1]
        self.address = Address(host, port, token=secrets.token_bytes(TOKEN_BYTES), key=secrets.token_bytes(TOKEN_BYTES))
        listen(lambda: self._listener.accept()[0], self._serve, "slots")

    def _serve(self, connection: socket.socket) -> None:
        """Answer the requests of one worker until it closes the connection, or sends what none of ours does."""
        with connection, suppress(OSError, ReferenceError, futures.CancelledError):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection.settimeout(ANSWER_S)  # who has no token may not keep a thread
            if not hmac.compare_digest(_receive(connection, TOKEN_BYTES), self.address.token):
                return
            connection.settimeout(None)
            while True:
                self._serve_request(connection)

    def _serve_request(self, connection: socket.socket) -> None:
        operation, kind, worker, sequence, size = REQUEST.unpack(_receive(connection, REQUEST.size))
        if operation > CALL or kind > KEPT or worker >= self._workers:
            raise ConnectionError("no such request")
        slot = self._slots.get(kind, worker, sequence)
        if size > len(slot):
            raise ConnectionError("no such part")
        if operation == CALL:
            self._serve_call(connection)
        if operation in (CALL, DOWNLOAD):
            _push(connection, slot.data[:size])
            return
        _fill(connection, slot.data[:size])
        scratch.release(slot)
        if operation == CONFIRMED_UPLOAD:
            _push(connection, DONE)

    def _serve_call(self, connection: socket.socket) -> None:
        message = _receive_signed(connection, self.address.key, LONGEST_CALL)
        dispatch = self._dispatch()
        if dispatch is None:
            raise ConnectionError("the run is over")
        answering = asyncio.run_coroutine_threadsafe(answer_call(dispatch, message), self._loop)
        while not futures.wait([answering], HEARTBEAT_S).done and not answering.cancelled():
            _push(connection, WAITING)
        _push(connection, DONE + sign_pickle(answering.result(), self.address.key))


class Stream:
    """A worker's connection to its slots at the server, with slots of the same sizes on this node.

    Args:
        address: of the `StreamServer`.
        worker: whose slots.
        sizes: of its slots: up, down, center, kept.
        timeout: seconds of silence after which the connection counts as broken.

    Raises:
        OSError: it cannot be made, or breaks in one of the calls; or there is no room for the slots.
    """

    def __init__(self, address: Address, worker: int, sizes: Sequence[int], timeout: float) -> None:
        path = Slots.create(1, *sizes)
        try:
            self._slots = Slots(path, 1, *sizes)
        finally:
            Slots.forget(path)
        self._worker = worker
        self._key = address.key
        self._connection = socket.create_connection(address[:2], min(timeout, ANSWER_S))
        weakref.finalize(self, self._connection.close)
        self._connection.settimeout(timeout)
        self._connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        _push(self._connection, address.token)

    def view(self, part: SlotPart) -> np.ndarray:
        """Return a part of a slot on this node."""
        return self._slots.get(part.kind, 0, part.sequence)[: part.size]

    def upload(self, part: SlotPart, written: Iterable[int] = (), *, confirm: bool = False) -> None:
        """Send a part of a slot here to the server's, where it arrives before any later request of this stream.

        Args:
            part: what is sent.
            written: fills the slot while it is iterated, and tells how many bytes are done: they leave meanwhile.
            confirm: return only once it has arrived.
        """
        buffer = self.view(part)
        _push(self._connection, self._pack_request(CONFIRMED_UPLOAD if confirm else UPLOAD, part))
        sent = 0
        for end in itertools.chain(written, [part.size]):
            _push(self._connection, buffer.data[sent:end])
            sent = end
        if confirm:
            _receive(self._connection, len(DONE))
        scratch.release(buffer)

    def download(self, part: SlotPart) -> None:
        """Read a part of the server's slot into the one here."""
        _push(self._connection, self._pack_request(DOWNLOAD, part))
        _fill(self._connection, self.view(part).data)

    def call(self, name: str, arguments: Sequence[object], then_download: SlotPart) -> Any:
        """Make a call and download a part of a slot after it, in one round trip; return the call's result."""
        message = pickle.dumps((name, arguments), pickle.HIGHEST_PROTOCOL)
        _push(self._connection, self._pack_request(CALL, then_download) + sign_pickle(message, self._key))
        while _receive(self._connection, len(DONE)) == WAITING:
            pass
        answer = _receive_signed(self._connection, self._key)
        _fill(self._connection, self.view(then_download).data)
        return read_answer(pickle.loads(answer))

    def _pack_request(self, operation: int, part: SlotPart) -> bytes:
        return REQUEST.pack(operation, part.kind, self._worker, part.sequence, part.size)

    def probe(self) -> dict[str, list[list[float]]]:
        """Return `probe_link` for each direction. It overwrites slots, so it is for the time before training."""

        def upload(size: int) -> None:
            self.upload(SlotPart(UP, 1, size), confirm=True)

        def download(size: int) -> None:
            self.download(SlotPart(DOWN, 1, size))

        up_bytes, down_bytes = (len(self._slots.get(kind, 0, 1)) for kind in (UP, DOWN))
        return {"up": probe_link(upload, up_bytes), "down": probe_link(download, down_bytes)}

    def close(self) -> None:
        """End it."""
        self._connection.close()

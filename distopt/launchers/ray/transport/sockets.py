"""Every TCP connection between a run's processes is opened here, with keep-alive and a token that Ray delivers."""

import hmac
import secrets
import socket
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from distopt.system.terminal import run_warnings

TOKEN_BYTES = 32
ACCEPTED = b"\1"
CONNECT_S = 5.0  # a firewall may let a connection wait for ever
TOKEN_S = 30.0  # who has no token may not keep a thread
HEARTBEAT = b"\0"
HEARTBEAT_S = 0.5
RECONNECT_S = 10.0  # between attempts to reach a port
PAUSE_S = 0.1  # after a connection that could not be accepted
#: Cloud firewalls forget a connection that is idle for four minutes. The idle time has another name on macOS.
TCP_OPTIONS = {"TCP_NODELAY": 1, "TCP_KEEPIDLE": 30, "TCP_KEEPALIVE": 30, "TCP_KEEPINTVL": 15, "TCP_KEEPCNT": 8}
FIREWALL_REMEDY = "let the firewall pass all TCP ports between the nodes"

warnings = run_warnings  # the driver gets them with each ping and report
sent_bytes = 0  # by this process; it only has to show that transfers advance


class Address(NamedTuple):
    """Where a `Listener` is."""

    host: str
    port: int
    token: bytes

    def describe_break(self, error: OSError) -> str:
        """Return the warning about a connection that was replaced."""
        return f"a connection to {self.host} port {self.port} broke ({error}); sending its arrays again took time"

    def describe_fallback(self, error: OSError) -> str:
        """Return the warning about arrays that Ray has carried."""
        return (
            f"no connection to {self.host} port {self.port} ({error}): arrays travel over Ray, which is slower, so "
            f"the run's times are not those of the method; {FIREWALL_REMEDY}"
        )


def find_family(host: str) -> socket.AddressFamily:
    """Return the family of a numeric address."""
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def connect(address: Address, silence_s: float | None) -> socket.socket:
    """Return an accepted connection, whose operations fail after some seconds of silence; raises OSError."""
    connection = socket.create_connection((address.host, address.port), CONNECT_S)
    try:
        _configure(connection, silence_s)
        connection.sendall(address.token)
        receive(connection, len(ACCEPTED))
    except OSError:
        connection.close()
        raise
    return connection


class Listener:
    """Serves each connection that begins with its token, in a daemon thread of its own; raises OSError.

    Args:
        host: the node's address.
        serve: answers a connection until it returns or raises OSError.
        name: of the threads.
    """

    def __init__(self, host: str, serve: Callable[[socket.socket], None], name: str) -> None:
        self._serve = serve
        self._name = name
        self._socket = socket.create_server((host, 0), family=find_family(host))
        self._connections: weakref.WeakSet[socket.socket] = weakref.WeakSet()
        self._accepting = threading.Lock()
        self.address = Address(host, self._socket.getsockname()[1], secrets.token_bytes(TOKEN_BYTES))
        threading.Thread(target=self._accept_connections, daemon=True, name=f"{name}: listening").start()

    def _accept_connections(self) -> None:
        while self._socket.fileno() >= 0:
            try:
                connection, _ = self._socket.accept()
            except OSError:
                time.sleep(PAUSE_S)
                continue
            with self._accepting:
                self._connections.add(connection)
            threading.Thread(target=self._admit, args=(connection,), daemon=True, name=self._name).start()

    def _admit(self, connection: socket.socket) -> None:
        with connection, suppress(OSError):
            _configure(connection, TOKEN_S)
            if hmac.compare_digest(receive(connection, TOKEN_BYTES), self.address.token):
                connection.settimeout(None)
                connection.sendall(ACCEPTED)
                self._serve(connection)

    def close(self) -> None:
        """Stop listening, and end all connections."""
        with self._accepting, self._socket:
            for opened in (self._socket, *self._connections):
                with suppress(OSError):
                    opened.shutdown(socket.SHUT_RDWR)  # wakes its thread


@contextmanager
def warning_of_no_port(host: str) -> Iterator[None]:
    """Turn the failure to make a `Listener` into a warning."""
    try:
        yield
    except OSError as error:
        warnings.add(f"no port can be opened on {host} ({error}): arrays travel over Ray, which is slower")


def _configure(connection: socket.socket, silence_s: float | None) -> None:
    connection.settimeout(silence_s)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in TCP_OPTIONS.items():
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


class Heartbeat:
    """Shows a sender that its bytes arrive or its call is under way. It may have written the last byte long before."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._sent_at = time.monotonic()

    def __call__(self) -> None:
        """Send a heartbeat if one is due."""
        if time.monotonic() - self._sent_at >= HEARTBEAT_S:
            self._connection.sendall(HEARTBEAT)
            self._sent_at = time.monotonic()


def push(connection: socket.socket, buffer: memoryview) -> bytes:
    """Send a buffer, and return what was read meanwhile: a socket that stays full is not silent if bytes come back."""
    global sent_bytes
    answered = b""
    while buffer:
        try:
            sent = connection.send(buffer)
            sent_bytes += sent
            buffer = buffer[sent:]
        except TimeoutError:
            if not (arrived := read_arrived(connection)):
                raise
            answered += arrived
    return answered


def read_arrived(connection: socket.socket) -> bytes:
    """Return the bytes that have arrived, without waiting; raises ConnectionError if the other end has closed."""
    silence_s = connection.gettimeout()
    connection.setblocking(False)
    try:
        if arrived := connection.recv(2**16):
            return arrived
        raise ConnectionError("closed by the other end")
    except BlockingIOError:
        return b""
    finally:
        connection.settimeout(silence_s)


def fill(connection: socket.socket, buffer: memoryview, on_progress: Callable[[], None] = lambda: None) -> None:
    """Receive as many bytes as a buffer has; raises ConnectionError if the other end closes before."""
    while buffer:
        received = connection.recv_into(buffer)
        if not received:
            raise ConnectionError("closed by the other end")
        buffer = buffer[received:]
        on_progress()


def receive(connection: socket.socket, size: int) -> bytes:
    """Return the next bytes."""
    buffer = bytearray(size)
    fill(connection, memoryview(buffer))
    return bytes(buffer)

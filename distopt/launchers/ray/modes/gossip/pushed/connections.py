"""How messages travel between worker actors: in the background, over a TCP connection for each direction.

A connection begins with the inbox's token, which workers get over Ray. It carries plain bytes of a fixed size, and
nothing is unpickled. Each message gets a receipt that nobody waits for. If a connection cannot be made or breaks, Ray
carries the messages without a receipt, and all later ones.
"""

import hmac
import queue
import secrets
import socket
import struct
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress

import numpy as np

from distopt.launchers.ray.control.client import Ended
from distopt.launchers.ray.modes.gossip.pushed.protocol import InboxAddress, PushedMessage
from distopt.launchers.ray.transport.listening import listen
from distopt.launchers.ray.transport.stream import ANSWER_S, TOKEN_BYTES

HEAD = struct.Struct("<IQ")  # the sender and the round of the message that follows
RECEIPT = b"\1"
CHECK_S = 0.5  # after which a sender with nothing to send looks for missing receipts


class Inbox:
    """The messages of recent rounds that an actor's workers have made or received; each has `message_bytes`."""

    def __init__(self, message_bytes: int) -> None:
        self.token = secrets.token_bytes(TOKEN_BYTES)
        self._message_bytes = message_bytes
        self._payloads: dict[tuple[int, int], np.ndarray] = {}  # by sender and round
        self._changed = threading.Condition()
        self._listener: socket.socket | None = None
        self._is_closed = False

    def listen(self, host: str) -> tuple[str, int] | None:
        """Accept connections; return their host and port, or None if no port can be opened."""
        try:
            listener = self._listener = socket.create_server((host, 0))
        except OSError:
            return None
        listen(lambda: listener.accept()[0], self._receive_messages, "inbox")
        return host, listener.getsockname()[1]

    def accepts(self, token: bytes) -> bool:
        """Return whether a sender belongs to this run."""
        return hmac.compare_digest(token, self.token)

    def _receive_messages(self, connection: socket.socket) -> None:
        with suppress(OSError), connection, connection.makefile("rb") as incoming:
            connection.settimeout(ANSWER_S)  # who has no token may not keep a thread
            if not self.accepts(incoming.read(TOKEN_BYTES)):
                return
            connection.settimeout(None)
            while len(head := incoming.read(HEAD.size)) == HEAD.size:
                sender, round_number = HEAD.unpack(head)
                payload = np.empty(self._message_bytes, np.uint8)
                if incoming.readinto(payload.data) < len(payload):
                    return
                self.put(PushedMessage(sender, round_number, payload))
                connection.sendall(RECEIPT)

    def put(self, message: PushedMessage) -> None:
        """Keep a message."""
        with self._changed:
            self._payloads[message.sender, message.round_number] = message.payload
            self._changed.notify_all()

    def wait_for(self, sender: int, round_number: int) -> np.ndarray:
        """Return a message once it is here; raises Ended if the inbox is closed."""
        with self._changed:
            self._changed.wait_for(lambda: self._is_closed or (sender, round_number) in self._payloads)
            if self._is_closed:
                raise Ended
            return self._payloads[sender, round_number]

    def drop_until(self, round_number: int) -> None:
        """Drop the messages of a round and of all earlier ones."""
        with self._changed:
            self._payloads = {key: payload for key, payload in self._payloads.items() if key[1] > round_number}

    def close(self) -> None:
        """Accept no further connection, and end all waits."""
        with self._changed:
            self._is_closed = True
            self._payloads = {}
            self._changed.notify_all()
        if self._listener:
            with self._listener, suppress(OSError):
                self._listener.shutdown(socket.SHUT_RDWR)  # wakes the thread that waits in `accept`


class Sender:
    """Sends messages to one inbox, in order, from a thread of its own.

    Args:
        address: of the inbox.
        send_over_ray: sends a message without the connection.
        timeout_s: of silence, after which the connection counts as broken.
    """

    def __init__(self, address: InboxAddress, send_over_ray: Callable[[PushedMessage], None], timeout_s: float) -> None:
        self.has_connection = False
        self.is_ready = threading.Event()  # once the connection is made or given up
        self._address = address
        self._send_over_ray = send_over_ray
        self._timeout_s = timeout_s
        self._queue: queue.SimpleQueue[PushedMessage | None] = queue.SimpleQueue()  # None ends it
        self._unconfirmed: deque[PushedMessage] = deque()
        threading.Thread(target=self._send_messages, daemon=True, name="sender").start()

    def push(self, message: PushedMessage) -> None:
        """Have a message sent, and return at once."""
        self._queue.put(message)

    def close(self) -> None:
        """Drop the messages that have not left, and end the connection."""
        with suppress(queue.Empty):
            while True:
                self._queue.get_nowait()
        self._queue.put(None)

    def _send_messages(self) -> None:
        if self._address.socket:
            with suppress(OSError), socket.create_connection(self._address.socket, ANSWER_S) as connection:
                self._send_on_connection(connection)
                return
        self.has_connection = False
        self.is_ready.set()
        while message := self._unconfirmed.popleft() if self._unconfirmed else self._queue.get():
            self._send_over_ray(message)

    def _send_on_connection(self, connection: socket.socket) -> None:
        """Send messages until `close`; raises OSError if the connection breaks."""
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.sendall(self._address.token)
        self.has_connection = True
        self.is_ready.set()
        active_at = time.monotonic()
        while True:
            with suppress(queue.Empty):
                message = self._queue.get(timeout=CHECK_S if self._unconfirmed else None)
                if message is None:
                    return
                self._write_message(connection, message)
                active_at = time.monotonic()
            if self._read_receipts(connection):
                active_at = time.monotonic()
            if time.monotonic() - active_at > self._timeout_s:
                raise TimeoutError("no receipt")

    def _write_message(self, connection: socket.socket, message: PushedMessage) -> None:
        self._unconfirmed.append(message)
        connection.settimeout(self._timeout_s)
        with connection.makefile("wb") as outgoing:  # its timeout is one of silence, unlike that of `sendall`
            outgoing.write(HEAD.pack(message.sender, message.round_number))
            outgoing.write(message.payload.data)

    def _read_receipts(self, connection: socket.socket) -> bool:
        """Drop the messages whose receipts have arrived; return whether there were any."""
        connection.setblocking(False)
        try:
            receipts = connection.recv(len(self._unconfirmed))
        except BlockingIOError:
            return False
        if not receipts:
            raise ConnectionError("closed")
        for _ in receipts:
            self._unconfirmed.popleft()
        return True

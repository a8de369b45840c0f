"""How arrays travel between a process's workers and one server: in shared memory, over streams, or by value."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

import numpy as np

from distopt.launchers.ray.transport.direct import Broken
from distopt.launchers.ray.transport.link import Link, Request
from distopt.launchers.ray.transport.shared_memory import Files, Slots, Wire
from distopt.launchers.ray.transport.stream import Address, SlotPart, Stream


class Endpoint(NamedTuple):
    """Where a server's slots are."""

    node: str
    files: Files | None = None  # for processes of that node; None: it has no slots
    address: Address | None = None  # for the others; None: they send by value


class Channel:
    """The way to one server: a link for calls, and the server's slots or streams to them for arrays.

    Until `attach`, and once a stream has broken, arrays travel by value in the calls.

    Args:
        link: to the server.
        workers: of this process that use the server.
        slot_sizes: of one worker, by the kind of slot.
    """

    def __init__(self, link: Link, workers: Sequence[int], slot_sizes: Sequence[int] = ()) -> None:
        self.link = link
        self.workers = workers
        self.slots: Slots | None = None
        self.streams: dict[int, Stream] = {}  # by worker
        self.transfer_times: Mapping[str, list[list[float]]] | None = None  # see `Stream.probe`
        self._slot_sizes = slot_sizes

    def attach(self, endpoint: Endpoint, all_workers: int, timeout_s: float) -> None:
        """Open the slots of all workers if they are on this node, else try a stream for each of this process's own."""
        import ray

        if endpoint.files and endpoint.node == ray.get_runtime_context().get_node_id():
            self.slots = Slots(endpoint.files, all_workers, *self._slot_sizes)
        elif endpoint.address is not None:
            with suppress(OSError):
                self.streams = {
                    worker: Stream(endpoint.address, worker, self._slot_sizes, timeout_s) for worker in self.workers
                }

    def probe(self) -> None:
        """Measure the link to the server in both directions, if there are streams. They all share it."""
        worker = self.workers[0]
        if stream := self.streams.get(worker):
            try:
                self.transfer_times = stream.probe()
            except OSError:
                self.close_stream(worker)

    def uses_slots(self, worker: int) -> bool:
        """Return whether a worker's arrays go through the server's slots, and not by value."""
        return self.slots is not None or worker in self.streams

    def write(self, kind: int, wire: Wire, tree: object, worker: int, sequence: int) -> np.ndarray | None:
        """Write a tree into the server's slot, if the worker uses slots.

        Return it as a buffer in case it must travel by value; None in shared memory, where that cannot happen.
        """
        if self.slots:
            wire.write(tree, self.slots.get(kind, worker, sequence))
            return None
        if stream := self.streams.get(worker):
            part = SlotPart(kind, sequence, wire.buffer_bytes)
            written = wire.writing(tree, stream.view(part))
            try:
                stream.upload(part, written, confirm=not self.calls_on_streams)
                return stream.view(part)
            except OSError:
                self.close_stream(worker)
        return wire.pack(tree)

    def write_here(self, kind: int, wire: Wire, tree: object, worker: int, sequence: int) -> np.ndarray:
        """Return a tree as a buffer that is not sent: in a slot on this side of the worker's stream, if it has one."""
        if worker not in self.streams:
            return wire.pack(tree)
        buffer = self.streams[worker].view(SlotPart(kind, sequence, wire.buffer_bytes))
        wire.write(tree, buffer)
        return buffer

    def route_call(self, worker: int, then_read: SlotPart) -> Link:
        """Return the link for a worker's call, after which it reads a part of its slots. The call may raise Broken."""
        return StreamLink(self, worker, then_read) if worker in self.streams else self.link

    def read(self, worker: int, part: SlotPart) -> np.ndarray:
        """Return a part of a worker's slot, after the call that was routed for it."""
        if self.slots:
            return self.slots.get(part.kind, worker, part.sequence)
        return self.streams[worker].view(part)

    @property
    def calls_on_streams(self) -> bool:
        """Whether calls follow their arrays. Injected faults reorder calls, which a stream cannot."""
        return self.link.chaos is None

    def close_stream(self, worker: int) -> None:
        """Let a worker send by value from now on."""
        self.streams.pop(worker).close()


class StreamLink(Link):
    """The link for one call of a worker with a stream. It does not retry: a broken stream may have lost arrays."""

    def __init__(self, channel: Channel, worker: int, then_read: SlotPart) -> None:
        super().__init__(channel.link.actor)
        self._channel = channel
        self._worker = worker
        self._then_read = then_read

    def call(self, request: Request) -> Any:
        """Make the call and download the part; raises Broken, after which the worker sends by value."""
        stream = self._channel.streams[self._worker]
        if self._channel.calls_on_streams:
            self._channel.link.count_call()
            with self._closing_if_broken():
                return stream.call(request.name, request.arguments, self._then_read)
        result = self._channel.link.call(request)
        with self._closing_if_broken():
            stream.download(self._then_read)
        return result

    @contextmanager
    def _closing_if_broken(self) -> Iterator[None]:
        try:
            yield
        except OSError:
            self._channel.close_stream(self._worker)
            raise Broken from None

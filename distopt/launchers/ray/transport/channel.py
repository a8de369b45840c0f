"""How arrays travel between a process's workers and one server: in shared memory, over streams, or by value."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

import numpy as np

from distopt.launchers.ray.transport.link import Link
from distopt.launchers.ray.transport.shared_memory import KEPT, Files, Slots, Wire
from distopt.launchers.ray.transport.stream import Address, Stream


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
        """Measure the link to the server in both directions, if there are streams."""
        for worker, stream in list(self.streams.items()):
            try:
                self.transfer_times = stream.probe()
            except OSError:
                self._close_stream(worker)

    def uses_slots(self, worker: int) -> bool:
        """Return whether a worker's arrays go through the server's slots, and not by value."""
        return self.slots is not None or worker in self.streams

    def write(self, kind: int, wire: Wire, tree: object, worker: int, sequence: int) -> np.ndarray | None:
        """Write a tree into the server's slot; return it as a buffer if it must travel by value."""
        if kind == KEPT and not wire.payload_bytes:
            return None
        if self.slots:
            wire.write(tree, self.slots.get(kind, worker, sequence))
            return None
        if stream := self.streams.get(worker):
            written = wire.writing(tree, stream.slot(kind, sequence))
            try:
                stream.send(kind, sequence, written, wire.buffer_bytes)
                return None
            except OSError:
                self._close_stream(worker)
        return wire.pack(tree)

    def read(
        self, kind: int, worker: int, sequence: int, payload: np.ndarray | None, size: int | None = None
    ) -> np.ndarray | None:
        """Return what the server has written into a slot, or the `payload` that it sent by value.

        With a `size`, a stream fetches only so many bytes. None means that it must be asked for again, by value.
        """
        if self.slots:
            return self.slots.get(kind, worker, sequence)
        if payload is None and (stream := self.streams.get(worker)):
            try:
                return stream.fetch(kind, sequence, size)
            except OSError:
                self._close_stream(worker)
        return payload

    def _close_stream(self, worker: int) -> None:
        self.streams.pop(worker).close()

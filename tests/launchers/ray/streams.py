"""A `StreamServer` on loopback, with an event loop in a thread, for tests of streams without Ray."""

import asyncio
import threading
from contextlib import contextmanager

from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.link import Link
from distopt.launchers.ray.transport.shared_memory import DOWN, UP, Slots
from distopt.launchers.ray.transport.stream import Stream, StreamServer


class EchoServer:
    """Its call `echo` copies the beginning of a worker's commit into the slot of its reply."""

    def __init__(self, workers, sizes, loop):
        files = Slots.create(workers, *sizes)
        self.slots = Slots(files, workers, *sizes)
        Slots.forget(files)
        self.calls = []
        self.address = StreamServer("127.0.0.1", self.slots, workers, self.dispatch, loop).address

    async def dispatch(self, name, worker, sequence, delay_s=0):
        self.calls.append(name)
        if name != "echo":
            raise KeyError(name)
        await asyncio.sleep(delay_s)
        reply = self.slots.get(DOWN, worker, sequence)
        reply[:] = self.slots.get(UP, worker, sequence)[: len(reply)]
        return sequence


@contextmanager
def run_loop():
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield loop
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


@contextmanager
def connect_worker(worker, workers, sizes, timeout_s=20):
    """Yield a server, and a worker's channel with a stream to it."""
    with run_loop() as loop:
        server = EchoServer(workers, sizes, loop)
        channel = Channel(Link(None), [worker])
        stream = channel.streams[worker] = Stream(server.address, worker, sizes, timeout_s)
        try:
            yield server, channel
        finally:
            stream.close()

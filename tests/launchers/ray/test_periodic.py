"""Parts of a message that are not due do not travel between processes."""

import jax
import numpy as np
import pytest

from distopt.launchers.ray.transport import stream
from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.shared_memory import DOWN, UP, Slots, Wire
from distopt.rules import Periodic

MESSAGE = Periodic(np.full(64, 2, np.float32), 2), np.ones(16, np.float32), Periodic([np.full(32, 3, np.float32)], 3)


@pytest.mark.parametrize(("number", "size", "values"), [(1, 64, [0, 1, 0]), (3, 192, [0, 1, 3]), (6, 448, [2, 1, 3])])
def test_a_stream_carries_only_the_parts_that_are_due(monkeypatch, number, size, values):
    whole = Wire(MESSAGE)
    sizes = whole.buffer_bytes, whole.buffer_bytes, 64, 64
    slots = Slots(path := Slots.create(1, *sizes), 1, *sizes)
    Slots.forget(path)
    channel = Channel(None, [0])
    channel.streams[0] = stream.Stream(stream.StreamServer("127.0.0.1", slots, 1).address, 0, sizes, 10)
    asked, ask = [], channel.streams[0]._ask
    monkeypatch.setattr(channel.streams[0], "_ask", lambda *request: asked.append(request[-1]) or ask(*request))
    for other in (2, 5):  # whose layouts are kept
        whole.in_round(other)
    wire = whole.in_round(number)

    assert channel.write(UP, wire, MESSAGE, 0, number) is None
    arrived = wire.read(slots.get(UP, 0, number))
    wire.write(arrived, slots.get(DOWN, 0, number))
    returned = wire.read(channel.read(DOWN, 0, number, None, wire.buffer_bytes))
    channel.streams[0].close()

    assert asked == [size, size]
    assert wire.pack(MESSAGE).nbytes == size
    assert jax.tree.structure(returned) == jax.tree.structure(MESSAGE)
    expected = [[value] * length for value, length in zip(values, (64, 16, 32), strict=True)]
    assert [leaf.tolist() for leaf in jax.tree.leaves(returned)] == expected

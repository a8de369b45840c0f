"""Parts of a message that are not due do not travel between processes."""

import jax
import numpy as np
import pytest

from distopt.launchers.ray.transport.link import Request
from distopt.launchers.ray.transport.shared_memory import DOWN, UP, Wire
from distopt.launchers.ray.transport.stream import SlotPart, Stream
from distopt.rules import Periodic
from tests.launchers.ray.streams import connect_worker

MESSAGE = Periodic(np.full(64, 2, np.float32), 2), np.ones(16, np.float32), Periodic([np.full(32, 3, np.float32)], 3)


@pytest.mark.parametrize(("number", "size", "values"), [(1, 64, [0, 1, 0]), (3, 192, [0, 1, 3]), (6, 448, [2, 1, 3])])
def test_a_stream_carries_only_the_parts_that_are_due(monkeypatch, number, size, values):
    whole = Wire(MESSAGE)
    sizes = whole.buffer_bytes, whole.buffer_bytes, 64, 64
    for other in (2, 5):  # whose layouts are kept
        whole.in_round(other)
    wire = whole.in_round(number)
    reply = SlotPart(DOWN, number, wire.buffer_bytes)

    with connect_worker(0, 1, sizes) as (_, channel):
        asked, pack = [], channel.streams[0]._pack_request
        monkeypatch.setattr(Stream, "_pack_request", lambda _, what, part: asked.append(part.size) or pack(what, part))
        channel.write(UP, wire, MESSAGE, 0, number)
        channel.route_call(0, then_read=reply).call(Request("echo", (0, number)))
        returned = wire.read(channel.read(0, reply))

    assert asked == [size, size]
    assert wire.pack(MESSAGE).nbytes == size
    assert jax.tree.structure(returned) == jax.tree.structure(MESSAGE)
    expected = [[value] * length for value, length in zip(values, (64, 16, 32), strict=True)]
    assert [leaf.tolist() for leaf in jax.tree.leaves(returned)] == expected

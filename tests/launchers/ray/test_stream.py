"""Slots of a server that workers on other nodes reach over a connection: what is written is read, and nothing else."""

import socket
from collections.abc import Iterator
from contextlib import suppress

import numpy as np
import pytest

from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.shared_memory import CENTER, DOWN, KEPT, UP, Slots, Wire
from distopt.launchers.ray.transport.stream import REQUEST, TO_WORKER, Address, Stream, StreamServer

SIZES = (1_000_000, 640, 320, 64)
WORKERS = 3


@pytest.fixture
def slots() -> Slots:
    path = Slots.create(WORKERS, *SIZES)
    made = Slots(path, WORKERS, *SIZES)
    Slots.forget(path)
    return made


@pytest.fixture
def address(slots: Slots) -> Address:
    return StreamServer("127.0.0.1", slots, WORKERS).address


@pytest.fixture
def stream(address: Address) -> Iterator[Stream]:
    made = Stream(address, 1, SIZES, timeout=20)
    yield made
    made.close()


def test_what_a_worker_sends_is_in_its_own_slot_of_the_server(slots: Slots, stream: Stream) -> None:
    for kind, sequence in ((UP, 1), (KEPT, 1), (KEPT, 2)):
        sent = np.random.default_rng(sequence).integers(0, 255, SIZES[kind], np.uint8)
        stream.slot(kind, sequence)[:] = sent
        stream.send(kind, sequence)
        np.testing.assert_array_equal(slots.get(kind, 1, sequence), sent)
    assert not slots.get(UP, 0, 1).any()
    assert not slots.get(UP, 2, 1).any()


@pytest.mark.parametrize("kind", [DOWN, CENTER])
def test_what_the_server_lays_out_is_fetched(slots: Slots, stream: Stream, kind: int) -> None:
    for sequence in (4, 5):
        slots.get(kind, 1, sequence)[:] = sequence
    assert set(stream.fetch(kind, 4)) == {4}
    assert set(stream.fetch(kind, 5)) == {5}


@pytest.mark.parametrize(
    "sent",
    [
        b"x" * 32 + REQUEST.pack(TO_WORKER, DOWN, 1, 1, 100),
        REQUEST.pack(TO_WORKER, DOWN, WORKERS, 1, 100),
        REQUEST.pack(TO_WORKER, KEPT + 1, 1, 1, 100),
        REQUEST.pack(TO_WORKER + 1, UP, 1, 1, 100),
        REQUEST.pack(TO_WORKER, DOWN, 1, 1, SIZES[DOWN] + 1),
    ],
    ids=["token", "worker", "kind", "direction", "size"],
)
def test_strangers_and_strange_requests_get_nothing(slots: Slots, address: Address, sent: bytes) -> None:
    known = sent if sent.startswith(b"x") else address.token + sent
    with socket.create_connection(address[:2], 20) as connection:
        connection.sendall(known + bytes(100))
        with suppress(ConnectionResetError):  # it was closed before everything had been read
            assert connection.recv(1) == b""
    assert not slots.get(UP, 1, 1).any()


def test_lines_are_measured_with_messages_of_several_sizes(stream: Stream) -> None:
    measured = stream.probe()
    assert [size for size, _ in measured["up"]] == [64, SIZES[UP] // 4, SIZES[UP] // 2, SIZES[UP]]
    assert [size for size, _ in measured["down"]] == [64, SIZES[DOWN] // 4, SIZES[DOWN] // 2, SIZES[DOWN]]
    assert all(seconds > 0 for way in measured.values() for _, seconds in way)


def test_a_connection_that_breaks_is_an_error(stream: Stream) -> None:
    stream.slot(UP, 1)[:] = 1
    stream._connection.shutdown(socket.SHUT_RDWR)
    with pytest.raises(OSError):
        stream.send(UP, 1)
    with pytest.raises(OSError):
        stream.fetch(DOWN, 1)


def test_a_worker_goes_on_by_value_when_its_connection_breaks(slots: Slots, stream: Stream) -> None:
    channel, wire = Channel(None, [1]), Wire(np.zeros(160, np.float32))
    channel.streams[1] = stream
    tree, payload = np.arange(160, dtype=np.float32), np.ones(640, np.uint8)
    assert channel.write(DOWN, wire, tree, 1, 1) is None
    np.testing.assert_array_equal(wire.read(slots.get(DOWN, 1, 1)), tree)
    assert channel.read(DOWN, 1, 1, None) is not None
    stream._connection.shutdown(socket.SHUT_RDWR)
    packed = channel.write(DOWN, wire, tree, 1, 2)
    assert packed is not None
    np.testing.assert_array_equal(wire.read(packed), tree)
    assert not channel.uses_slots(1)
    assert channel.read(DOWN, 1, 2, None) is None
    assert channel.read(DOWN, 1, 2, payload) is payload

"""Slots of a server that workers on other nodes reach over a connection: what is written is read, and nothing else."""

import asyncio
import pickle
import socket
from contextlib import suppress
from itertools import groupby

import jax
import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.launchers.ray.modes.server.connection import ServerConnection
from distopt.launchers.ray.modes.server.protocol import Wires
from distopt.launchers.ray.protocol import SenderId
from distopt.launchers.ray.transport import stream as streams
from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.link import Link
from distopt.launchers.ray.transport.probe import probe_link
from distopt.launchers.ray.transport.shared_memory import CENTER, DOWN, KEPT, UP, Wire
from distopt.launchers.ray.transport.stream import CALL, DOWNLOAD, REQUEST, SlotPart, Stream, StreamServer, sign_pickle
from distopt.training.building import build
from distopt.training.plan.cadence import Cadence
from distopt.training.plan.shapes import shapes
from distopt.training.server.messages import Delivery
from tests.launchers.ray.local import make_controllers
from tests.launchers.ray.streams import connect_worker, run_loop

SIZES = (1_000_000, 640, 320, 64)
WORKERS = 3


@pytest.fixture
def connected():
    with connect_worker(1, WORKERS, SIZES) as (server, channel):
        yield server, channel.streams[1]


def test_what_a_worker_sends_is_in_its_own_slot_of_the_server(connected):
    server, stream = connected
    for kind, sequence in ((UP, 1), (KEPT, 1), (KEPT, 2)):
        part = SlotPart(kind, sequence, SIZES[kind])
        sent = np.random.default_rng(sequence).integers(0, 255, part.size, np.uint8)
        stream.view(part)[:] = sent
        stream.upload(part, confirm=True)
        np.testing.assert_array_equal(server.slots.get(kind, 1, sequence), sent)
    assert not server.slots.get(UP, 0, 1).any()
    assert not server.slots.get(UP, 2, 1).any()


@pytest.mark.parametrize("kind", [DOWN, CENTER])
def test_what_the_server_writes_is_downloaded(connected, kind):
    server, stream = connected
    for sequence in (4, 5):
        server.slots.get(kind, 1, sequence)[:] = sequence
    for sequence in (4, 5):
        stream.download(part := SlotPart(kind, sequence, SIZES[kind]))
        assert set(stream.view(part)) == {sequence}


def test_a_call_that_waits_longer_than_the_timeout_keeps_its_stream(monkeypatch):
    monkeypatch.setattr(streams, "HEARTBEAT_S", 0.02)
    with connect_worker(1, WORKERS, SIZES, timeout_s=1) as (_, channel):
        assert channel.streams[1].call("echo", (1, 7, 1.2), SlotPart(DOWN, 7, 0)) == 7


def test_the_error_of_a_call_is_raised_and_the_stream_goes_on(connected):
    _, stream = connected
    with pytest.raises(RuntimeError, match="KeyError: 'other'"):
        stream.call("other", (1, 1), SlotPart(DOWN, 1, 640))
    assert stream.call("echo", (1, 2), SlotPart(DOWN, 2, 640)) == 2


ECHO = pickle.dumps(("echo", (1, 1)))


@pytest.mark.parametrize(
    "make_request",
    [
        lambda token: b"x" * 32 + REQUEST.pack(DOWNLOAD, DOWN, 1, 1, 100),
        lambda token: token + REQUEST.pack(DOWNLOAD, DOWN, WORKERS, 1, 100),
        lambda token: token + REQUEST.pack(DOWNLOAD, KEPT + 1, 1, 1, 100),
        lambda token: token + REQUEST.pack(CALL + 1, UP, 1, 1, 100),
        lambda token: token + REQUEST.pack(DOWNLOAD, DOWN, 1, 1, SIZES[DOWN] + 1),
        lambda token: token + REQUEST.pack(CALL, DOWN, 1, 1, 100) + sign_pickle(ECHO, key=token),
        lambda token: token + REQUEST.pack(CALL, DOWN, 1, 1, 100) + streams.SIGNED_HEAD.pack(2**25, bytes(32)),
    ],
    ids=["token", "worker", "kind", "direction", "size", "signature", "length"],
)
def test_strangers_and_strange_requests_get_nothing(connected, make_request):
    server, _ = connected
    with socket.create_connection(server.address[:2], 20) as connection:
        connection.sendall(make_request(server.address.token) + b"\1" * 100)
        with suppress(ConnectionResetError):  # it was closed before everything had been read
            assert connection.recv(1) == b""
    assert not server.slots.get(UP, 1, 1).any()
    assert not server.calls


def test_lines_are_measured_with_messages_of_several_sizes(connected):
    measured = connected[1].probe()
    assert [size for size, _ in measured["down"]] == [64, SIZES[DOWN] // 4, SIZES[DOWN] // 2, SIZES[DOWN]]
    assert all(seconds > 0 for way in measured.values() for _, seconds in way)


@pytest.mark.parametrize("model_bytes", [340_000, 500_000_000])
@pytest.mark.parametrize(("bytes_per_s", "latency_s"), [(1e5, 0), (1e6, 0.001), (12.5e6, 0.1), (1e9, 0.0001)])
def test_a_probe_finds_the_bandwidth_in_about_a_second_whatever_the_model(model_bytes, bytes_per_s, latency_s):
    elapsed_s = []
    times = probe_link(
        lambda size: elapsed_s.append(latency_s + size / bytes_per_s), model_bytes, lambda: sum(elapsed_s)
    )
    assert sum(elapsed_s) < 0.7, "for one of two directions"
    assert max(size for size, _ in times) <= model_bytes
    assert 1 / np.polyfit(*np.transpose(times), 1)[0] == pytest.approx(bytes_per_s)


class RecordingSocket:
    """Notes whether a worker sends or waits, and can drop what it sends."""

    def __init__(self, connection):
        self.connection = connection
        self.actions = []
        self.is_broken = False

    def send(self, buffer):
        self.actions.append("send")
        return len(buffer) if self.is_broken else self.connection.send(buffer)

    def recv_into(self, buffer):
        self.actions.append("wait")
        return 0 if self.is_broken else self.connection.recv_into(buffer)

    def close(self):
        self.connection.close()


class LoopLink(Link):
    """Stands for Ray."""

    def __init__(self, controller, loop, chaos):
        super().__init__(None, chaos)
        self._run = lambda request: asyncio.run_coroutine_threadsafe(
            controller.dispatch(request.name, *request.arguments), loop
        )

    def _call_once(self, request):
        return self._run(request).result(60)


class RemoteWorker:
    """Worker 0 of a real parameter server, connected as if from another node. The center starts at 1."""

    def __init__(self, loop, optimizer, chaos=None):
        overrides = f"model=booth dataset=none workers=2 steps=20 launcher.on_worker_loss=replace optimizer={optimizer}"
        experiment = build(validate(compose(overrides.split())))
        (self.controller,) = make_controllers(experiment)
        self.controller.initialize({"x": np.ones(2, np.float32)}, Cadence(100), None)
        backend = self.controller.backend
        self.state_wire = Wire(backend.setup.state_shapes)
        sizes = Wires(shapes(experiment)).list_slot_sizes(self.state_wire)
        address = StreamServer("127.0.0.1", backend._slots, 2, self.controller.dispatch, loop).address
        self.channel = Channel(LoopLink(self.controller, loop, chaos), [0])
        stream = self.channel.streams[0] = Stream(address, 0, sizes, 20)
        self.socket = stream._connection = RecordingSocket(stream._connection)
        self.connection = ServerConnection(self.channel, shapes(experiment), backend.rules.synchrony)

    def commit(self, sequence):
        """Commit ones, with a state that is full of the sequence number; return the reply."""
        state = jax.tree.map(
            lambda leaf: np.full(leaf.shape, sequence, leaf.dtype), self.controller.backend.setup.state_shapes
        )
        local_state = self.channel.write(KEPT, self.state_wire, state, 0, sequence)
        commit = Delivery(0, sequence, None, 1, 0, {"loss": 1.0}, 0.0, 0.0, 8, last=False)
        return self.connection.exchange(commit, {"x": np.ones(2, np.float32)}, local_state).reply["x"].tolist()

    def read_kept_state(self, sequence):
        state = self.state_wire.read(self.controller.backend.local_states.get(0, sequence))
        return {value for leaf in jax.tree.leaves(state) for value in np.ravel(leaf).tolist()}


@pytest.fixture
def loop():
    with run_loop() as running:
        yield running


@pytest.fixture
def make_worker(loop):
    workers = []
    yield lambda *arguments: workers.append(RemoteWorker(loop, *arguments)) or workers[-1]
    for worker in workers:
        worker.socket.close()


def test_an_exchange_and_a_pull_take_one_round_trip_each(make_worker):
    worker = make_worker("downpour")
    assert [worker.commit(1), worker.commit(2)] == [[2, 2], [3, 3]]
    assert [action for action, _ in groupby(worker.socket.actions)] == ["send", "wait"] * 2
    assert worker.read_kept_state(2) == {2}
    assert worker.channel.link.calls == 2
    puller = make_worker("gem")
    assert puller.connection.pull(SenderId(), 0, 1)["x"].tolist() == [1, 1]
    assert [action for action, _ in groupby(puller.socket.actions)] == ["send", "wait"]


@pytest.mark.parametrize("chaos", [None, {"seed": 1}])
def test_what_a_broken_stream_has_lost_is_sent_by_value(make_worker, chaos):
    worker = make_worker("downpour", chaos)
    assert worker.commit(1) == [2, 2]
    assert worker.channel.uses_slots(0)
    worker.socket.is_broken = True
    assert [worker.commit(2), worker.commit(3)] == [[3, 3], [4, 4]]
    assert worker.read_kept_state(2) == {2}
    assert not worker.channel.uses_slots(0)


def test_a_pull_on_a_broken_stream_is_repeated_by_value(make_worker):
    worker = make_worker("gem")
    worker.socket.is_broken = True
    assert worker.connection.pull(SenderId(), 0, 1)["x"].tolist() == [1, 1]

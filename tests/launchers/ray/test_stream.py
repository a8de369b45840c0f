"""Calls with arrays on streams: what arrives, what it takes, and what happens if a connection is slow or breaks."""

import asyncio
import socket
import time
from contextlib import ExitStack, suppress
from itertools import groupby

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.launchers.ray.modes.server.connection import ServerConnection
from distopt.launchers.ray.protocol import SenderId
from distopt.launchers.ray.remote import Handle, Service, serves, state_call
from distopt.launchers.ray.transport import collective, frames, sockets
from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.probe import probe_link
from distopt.launchers.ray.transport.shared_memory import Wire
from distopt.runs.provenance import peak_memory
from distopt.system import process
from distopt.system.files import scratch
from distopt.training.building import build
from distopt.training.plan.cadence import Cadence
from distopt.training.plan.shapes import shapes
from distopt.training.server.messages import Delivery
from scripts.tools.processes import LIMIT_S
from tests.launchers.ray.local import make_controllers
from tests.launchers.ray.streams import serve
from tests.marks import needs_linux


class EchoApi(Handle):
    @state_call
    def echo(self, value, delay_s=0): ...


class Echo(Service):
    calls = 0

    @serves(EchoApi.echo)
    async def echo(self, value, delay_s=0):
        self.calls += 1
        await asyncio.sleep(delay_s)
        return value


@pytest.fixture
def server():
    with serve(Echo(timeout_s=LIMIT_S)) as link:
        yield EchoApi(link)


def test_arrays_of_every_kind_arrive_as_they_were(server):
    large = np.random.default_rng(0).standard_normal((3, 5000), np.float32)
    arrays = [large, large, large.T, np.array(3), np.zeros((0, 4)), np.arange(7001).astype(jnp.bfloat16), large > 0]
    returned = server.echo(arrays)
    for actual, expected in zip(returned, arrays, strict=True):
        np.testing.assert_array_equal(actual, expected, strict=True)
    assert returned[0] is returned[1]
    assert returned[0].ctypes.data % 64 == 0
    assert server.link.over_ray == ["open_port"]
    assert not sockets.warnings


@pytest.mark.slow
@needs_linux("/proc")
def test_an_array_goes_from_scratch_file_to_scratch_file_without_being_resident(server, monkeypatch):
    monkeypatch.setattr(scratch, "PIECE", 2**20)
    state = scratch.Scratch(in_memory=0).add(np.arange(2**23))
    server.echo(None)
    process.hand_back_memory()
    process.forget_peak_memory()
    before = peak_memory()
    returned = server.echo(state)
    assert peak_memory() - before < state.nbytes / 2
    assert np.array_equal(returned, np.arange(2**23))


def test_a_full_disk_and_a_failed_call_are_errors_that_keep_the_stream(server, monkeypatch, tmp_path):
    state = scratch.Scratch(in_memory=0).add(np.arange(2**20))
    monkeypatch.setattr(scratch, "folder", lambda: tmp_path / "missing")
    monkeypatch.setattr(scratch, "OVERFLOW_SHARE", 0)
    with pytest.raises(RuntimeError, match="NoRoom: no room for"):
        server.echo(state)
    with pytest.raises(RuntimeError, match="TypeError"):
        server.echo(1, "long")
    assert (server.echo(2), server.link.retries) == (2, 0)


@pytest.mark.slow
def test_the_timeout_counts_silence_and_not_the_time_of_a_transfer_or_a_call(monkeypatch):
    fill = sockets.fill

    def fill_slowly(connection, buffer, on_progress=None):
        slow_bytes = 30 if on_progress and len(buffer) > 2**20 else 0
        for index in range(slow_bytes):  # meanwhile the sender's socket is full
            fill(connection, buffer[index : index + 1], on_progress)
            time.sleep(0.1)
        fill(connection, buffer[slow_bytes:])

    monkeypatch.setattr(sockets, "HEARTBEAT_S", 0.02)
    monkeypatch.setattr(sockets, "fill", fill_slowly)
    with serve(Echo(timeout_s=2)) as link:
        assert EchoApi(link).echo(np.ones(2**24, bool), delay_s=2.5).all()
        assert (link.service.calls, link.retries) == (1, 0)


def test_a_dropped_stream_reconnects_and_warns(server):
    server.link.open_streams(4)
    for stream in server.link._streams._idle:
        assert stream.connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        stream.connection.shutdown(socket.SHUT_RDWR)
    assert server.echo(1) == 1
    assert (server.link.over_ray, server.link.retries) == (["open_port"], 1)
    assert ["broke" in warning for warning in sockets.warnings] == [True]


def time_out(*_):
    raise TimeoutError("timed out")


@pytest.mark.parametrize("blocked", ["connect", "push"])
def test_ray_carries_arrays_with_a_warning_until_the_port_is_reachable(server, monkeypatch, blocked):
    monkeypatch.setattr(sockets, "RECONNECT_S", 0.5)
    with monkeypatch.context() as firewall:
        firewall.setattr(sockets, blocked, time_out)
        assert server.echo(1) == 1
    (warning,) = sockets.warnings
    assert warning.startswith(f"no connection to 127.0.0.1 port {server.link.service.open_port().address.port} ")
    for _ in range(300):
        server.link.over_ray.clear()
        server.echo(2)
        if not server.link.over_ray:
            return
        time.sleep(0.1)
    pytest.fail("it stays on Ray")


def test_collectives_name_the_port_that_they_cannot_reach(monkeypatch):
    monkeypatch.setattr(socket, "create_connection", time_out)
    with pytest.raises(ConnectionError, match=r"127\.0\.0\.1 port 4711 .* firewall"):
        collective.require_reachable("127.0.0.1:4711", 60)


@pytest.mark.parametrize("damaged", [None, 0, 37, -2], ids=["nothing", "token", "length", "pickle"])
def test_only_a_call_with_token_and_signatures_is_answered(server, damaged):
    server.echo(0)
    address, key, _ = server.link.service.open_port()
    request = bytearray(address.token + frames.encode_value((EchoApi.echo.name, (1,)), key)[0])
    if damaged is not None:
        request[damaged] ^= 1
    with socket.create_connection(address[:2], 20) as connection, suppress(ConnectionError):
        connection.sendall(request)
        sockets.receive(connection, frames.HEAD.size)
    assert server.link.service.calls == 1 + (damaged is None)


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


class RemoteWorker:
    """Worker 0 of a real parameter server, connected as if from another node. The center starts at 1."""

    def __init__(self, resources, optimizer, chaos=None):
        overrides = f"model=booth dataset=none workers=2 steps=20 launcher.on_worker_loss=replace optimizer={optimizer}"
        experiment = build(validate(compose(overrides.split())))
        (self.controller,) = make_controllers(experiment)
        self.controller.initialize({"x": np.ones(2, np.float32)}, Cadence(100), None)
        backend = self.controller.backend
        self.state_wire = Wire(backend.setup.state_shapes)
        self.channel = Channel(resources.enter_context(serve(self.controller, chaos)), [0])
        self.channel.link.open_streams(1)
        (stream,) = self.channel.link._streams._idle
        self.socket = stream.connection = RecordingSocket(stream.connection)
        self.connection = ServerConnection(self.channel, shapes(experiment))

    def commit(self, sequence):
        """Commit ones, with a state that is full of the sequence number; return the reply."""
        state = jax.tree.map(
            lambda leaf: np.full(leaf.shape, sequence, leaf.dtype), self.controller.backend.setup.state_shapes
        )
        local_state = self.state_wire.pack(state)
        commit = Delivery(0, sequence, None, 1, 0, {"loss": 1.0}, 0.0, 0.0, 8, last=False)
        return self.connection.exchange(commit, {"x": np.ones(2, np.float32)}, local_state).reply["x"].tolist()

    def read_kept_state(self, sequence):
        state = self.state_wire.read(self.controller.backend.local_states.get(0, sequence))
        return {value for leaf in jax.tree.leaves(state) for value in np.ravel(leaf).tolist()}


@pytest.fixture
def make_worker():
    with ExitStack() as resources:
        yield lambda *arguments: RemoteWorker(resources, *arguments)


@pytest.mark.slow
def test_an_exchange_and_a_pull_take_one_round_trip_each(make_worker):
    worker = make_worker("downpour")
    assert [worker.commit(1), worker.commit(2)] == [[2, 2], [3, 3]]
    assert [action for action, _ in groupby(worker.socket.actions)] == ["send", "wait"] * 2
    assert worker.read_kept_state(2) == {2}
    assert worker.channel.link.calls == 2
    puller = make_worker("gem")
    assert puller.connection.pull(SenderId(), 0, 1)["x"].tolist() == [1, 1]
    assert [action for action, _ in groupby(puller.socket.actions)] == ["send", "wait"]


@pytest.mark.slow
@pytest.mark.parametrize("chaos", [None, {"seed": 1}])
def test_what_a_broken_stream_has_lost_is_sent_again(make_worker, chaos):
    worker = make_worker("downpour", chaos)
    assert worker.commit(1) == [2, 2]
    worker.socket.is_broken = True
    assert [worker.commit(2), worker.commit(3)] == [[3, 3], [4, 4]]
    assert worker.read_kept_state(2) == {2}
    assert worker.channel.link.over_ray == ["open_port"]


@pytest.mark.slow
def test_a_pull_on_a_broken_stream_is_repeated(make_worker):
    worker = make_worker("gem")
    worker.socket.is_broken = True
    assert worker.connection.pull(SenderId(), 0, 1)["x"].tolist() == [1, 1]

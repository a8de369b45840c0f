"""Gossip whose worker actors are on other nodes than the registry: threads here, with real connections on loopback."""

import queue
import socket
import threading
from collections import Counter
from types import SimpleNamespace

import numpy as np
import pytest

import distopt
from distopt.launchers.ray import startup
from distopt.launchers.ray.control.backend import Backend
from distopt.launchers.ray.control.checkpointer import Checkpointer
from distopt.launchers.ray.control.mode import NodeMap
from distopt.launchers.ray.hosts.placement import Placement
from distopt.launchers.ray.modes.gossip.pushed import history
from distopt.launchers.ray.modes.gossip.pushed.client import PushClient
from distopt.launchers.ray.modes.gossip.pushed.connections import Inbox, Sender
from distopt.launchers.ray.modes.gossip.pushed.protocol import InboxAddress, PushedMessage
from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.link import Link
from distopt.runs.stops import SIGNALLED
from tests.launchers.ray.gossip import evaluated, replayed, same_center
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_same

pytestmark = pytest.mark.threads

TASK = "workers=4 model=logistic epochs=null steps=24 optimizer.window=2 evaluate.every=3 evaluate.samples=8"
SINGLE = "launcher=ray launcher.workers_per_actor=1 launcher.cpus_per_actor=0.5"
PAIRS = "launcher=ray launcher.workers_per_actor=2"
UNEQUAL = "steps=null epochs=2 dataset.partition=dirichlet"
CHAOS = "launcher.chaos={seed:1,request:0.05,reply:0.05,late:0.05,twice:0.05}"
PATIENCE_S = 60


def spread_workers(patch):
    """Let a run find its workers on other nodes, with the short lead of a large model."""
    attach = Channel.attach
    patch.setattr("ray.util.get_node_ip_address", lambda: "127.0.0.1")
    patch.setattr(startup, "NodeMap", lambda **nodes: NodeMap(**nodes)._replace(of_workers=["far"]))
    patch.setattr(startup, "Placement", lambda *nodes: Placement(*nodes)._replace(workers=["far"] * len(nodes[3])))
    patch.setattr(Channel, "attach", lambda channel, at, *rest: attach(channel, at._replace(node="far"), *rest))
    patch.setattr(history, "LEAD_BYTES", 0)


@pytest.fixture
def traffic(monkeypatch):
    """The workers' calls by name and in order, and the bytes on their connections to each other."""
    spread_workers(monkeypatch)
    seen = SimpleNamespace(calls=[], pushed=[])
    call = Link.call
    write = Sender._write_message

    def note_call(link, request):
        seen.calls.append(request.name.split(".")[1])
        return call(link, request)

    def note_write(sender, connection, message):
        seen.pushed.append(message.payload.nbytes)
        write(sender, connection, message)

    monkeypatch.setattr(Link, "call", note_call)
    monkeypatch.setattr(Sender, "_write_message", note_write)
    return seen


def train(folder, words):
    return distopt.run([*TASK.split(), *words.split(), f"output={folder}"])


def assert_as_simulated(run, folder, words):
    virtual = train(folder / "virtual", f"launcher=sim launcher.width=1 {words}")
    same_center(run, virtual)
    assert_same(run.commits, virtual.commits, ["update", "worker", "sequence", "loss", "bytes_up", "bytes_down"])
    evals = run.evals[run.evals["update"].isin(virtual.evals["update"])]  # an interruption adds one
    assert_same(evals, virtual.evals, ["update", "samples", "loss", "consensus_distance"])


def interrupt_at(patch, *updates):
    """Have a checkpoint taken soon after each of some updates, and training end there."""
    checkpointers = {}
    create = Checkpointer.__init__
    publish = Backend.publish

    def note(checkpointer, backend, *parts):
        create(checkpointer, backend, *parts)
        checkpointers[backend] = checkpointer

    def interrupt(backend, applied, began):
        publish(backend, applied, began)
        if applied.deliveries and applied.version in updates:
            checkpointers[backend].request(then=SIGNALLED)

    patch.setattr(Checkpointer, "__init__", note)
    patch.setattr(Backend, "publish", interrupt)


@pytest.mark.parametrize(
    "words", ["optimizer=gossip_pga optimizer.period=3", f"optimizer=sgp optimizer.overlap=2 {UNEQUAL}"]
)
def test_only_the_recorded_bytes_travel_until_training_ends(tmp_path, traffic, words):
    run = train(tmp_path, f"{SINGLE} {words} checkpoint.seconds=600")
    assert 1 <= sum(traffic.pushed) / run.commits["bytes_up"].sum() < 1.05
    training = Counter(traffic.calls[: traffic.calls.index("upload_replica")])
    assert training["report_round"] == len(run.commits)
    assert set(traffic.calls) == {"fetch_plan", "report_round", "await_status", "upload_replica"}
    assert not [warning for warning in run.info["warnings"] if "bytes_up" in warning]
    evaluated(run)
    assert_as_simulated(run, tmp_path, words)


def test_rounds_wait_for_no_registry_and_overlap_for_no_transfer(tmp_path, traffic, monkeypatch):
    begun = {(worker, number): threading.Event() for worker in range(4) for number in range(1, 13)}
    waits = []
    report = PushClient._report_round
    write = Sender._write_message

    def report_late(client, commit):
        waits.append(begun[commit.worker, 6].wait(PATIENCE_S))
        report(client, commit)

    def write_late(sender, connection, message):
        waits.append(begun[message.sender, message.round_number + 1].wait(PATIENCE_S))
        write(sender, connection, message)

    monkeypatch.setattr(PushClient, "begin_window", lambda _, worker, number, state: begun[worker, number].set())
    monkeypatch.setattr(PushClient, "_report_round", report_late)
    monkeypatch.setattr(Sender, "_write_message", write_late)
    assert train(tmp_path, f"{SINGLE} optimizer=sgp optimizer.overlap=1").status == "done"
    assert waits == [True] * 4 * (12 + 11)


def test_broken_connections_and_lost_calls_change_no_bit(tmp_path, traffic, monkeypatch):
    put = Inbox.put

    def break_in_round_5(inbox, message):
        if message.round_number == 5 and threading.current_thread().name == "inbox":
            raise ConnectionResetError
        put(inbox, message)

    monkeypatch.setattr(Inbox, "put", break_in_round_5)
    run = train(tmp_path, f"{PAIRS} optimizer=dpsgd {CHAOS}")
    assert [actor["streams"] for actor in run.info["actors"]] == [0, 0]
    assert traffic.calls.count("push_message") == 4 * 8
    assert_as_simulated(run, tmp_path, "optimizer=dpsgd")


@pytest.mark.parametrize("stop", ["stop.updates=7", "stop.seconds=0.1 evaluate.every=null", "stop.accuracy=0.2"])
def test_training_ends_at_a_complete_round(tmp_path, traffic, stop):
    run = train(tmp_path, f"{PAIRS} optimizer=dpsgd steps=100000 evaluate.every=20 {stop}")
    assert run.status == "stopped"
    assert (run.commits.groupby("update").size() == 4).all()
    assert any("uploads its replica" in warning for warning in run.info["warnings"]) == ("accuracy" in stop)
    evaluated(run)
    replayed(run, tmp_path)


def test_divergence_ends_all_workers(tmp_path, traffic):
    words = "model=booth dataset=none optimizer=dpsgd local=sgd local.learning_rate=1000"
    assert train(tmp_path, f"{PAIRS} {words}").status == "diverged"


def test_a_failed_worker_ends_the_run_at_a_round_that_replays(tmp_path, traffic, monkeypatch):
    def fail(client, worker, number, state):
        if (worker, number) == (2, 9):
            with client._history._changed:
                client._history._changed.wait_for(lambda: client._history._complete == 8, PATIENCE_S)
            client._history._replicas.clear()  # a thread outlives the kill of its actor
            raise MemoryError

    monkeypatch.setattr(PushClient, "begin_window", fail)
    run = train(tmp_path, f"{SINGLE} optimizer=sgp optimizer.overlap=1")
    assert run.status == "failed"
    assert len(run.commits) == 4 * 8
    assert sorted(set(run.evals["update"])) == [0, 8]
    assert "cannot be evaluated" in run.events["reason"].iloc[-1]
    assert traffic.calls.count("upload_replica") == 3
    assert command("replay", str(run.folder), cwd=tmp_path).returncode == 0


def test_checkpoints_resume_bit_for_bit_on_one_node_and_on_several(tmp_path, monkeypatch):
    words = f"optimizer=sgp optimizer.overlap=2 {UNEQUAL} epochs=6"
    update = 0
    for is_spread, rounds in [(False, 2), (True, 1), (True, 22), (True, 1), (False, 1000)]:
        with monkeypatch.context() as patch:
            if is_spread:
                spread_workers(patch)
            interrupt_at(patch, update + rounds)
            run = train(tmp_path, f"{PAIRS} {words} checkpoint.seconds=600 name=run")
        update = run.commits["update"].max()
    assert [resumed["lost_commits"] for resumed in run.info["resumed"]] == [0] * 4
    assert run.commits.groupby("worker").size().min() < run.info["resumed"][2]["update"], "one was done before"
    assert_as_simulated(run, tmp_path, words)


def test_an_inbox_takes_whole_messages_from_those_with_its_token():
    inbox = Inbox(message_bytes=64)
    address = InboxAddress([0], inbox.token, inbox.listen("127.0.0.1"))
    over_ray = queue.SimpleQueue()
    message = PushedMessage(1, 1, np.arange(64, dtype=np.uint8))
    stranger = Sender(address._replace(token=bytes(32)), over_ray.put, PATIENCE_S)
    stranger.push(message)
    assert over_ray.get(timeout=PATIENCE_S) is message
    with socket.create_connection(address.socket) as cut_short:
        cut_short.sendall(inbox.token + bytes(40))
        cut_short.shutdown(socket.SHUT_WR)
        assert cut_short.recv(1) == b""
    assert not inbox._payloads
    neighbour = Sender(address, over_ray.put, PATIENCE_S)
    neighbour.push(message)
    assert inbox.wait_for(1, 1).tolist() == list(range(64))
    for opened in (stranger, neighbour, inbox):
        opened.close()


def test_ray_carries_a_message_that_gets_no_receipt():
    over_ray = queue.SimpleQueue()
    message = PushedMessage(1, 1, np.zeros(64, np.uint8))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        sender = Sender(InboxAddress([0], bytes(32), silent.getsockname()), over_ray.put, timeout_s=0.1)
        sender.push(message)
        assert over_ray.get(timeout=PATIENCE_S) is message
        sender.close()

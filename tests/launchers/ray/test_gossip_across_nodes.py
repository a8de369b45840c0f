"""Gossip whose worker actors are on other nodes than the registry: threads here, with real connections on loopback."""

import queue
import socket
import threading
import time
from collections import Counter
from concurrent import futures
from contextlib import closing
from types import SimpleNamespace

import numpy as np
import pytest

import distopt
from distopt.launchers.ray.control.client import Client, Ended
from distopt.launchers.ray.modes.gossip.pushed import history
from distopt.launchers.ray.modes.gossip.pushed.client import PushClient
from distopt.launchers.ray.modes.gossip.pushed.connections import Inbox, Sender
from distopt.launchers.ray.modes.gossip.pushed.protocol import InboxAddress, PushedMessage
from distopt.launchers.ray.transport import sockets
from distopt.launchers.ray.transport.link import Link
from distopt.launchers.ray.transport.shared_memory import Wire
from distopt.training.worker.state import WorkerState
from scripts.tools.processes import LIMIT_S
from tests.launchers.ray.gossip import evaluated, replayed, same_center
from tests.launchers.ray.interrupts import interrupt_at
from tests.launchers.ray.thread_nodes import spread_actors
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_complete, assert_same

pytestmark = pytest.mark.threads

TASK = "workers=4 model=logistic epochs=null steps=24 optimizer.window=2 evaluate.every=3 evaluate.samples=8"
SINGLE = "launcher=ray launcher.workers_per_actor=1 launcher.cpus_per_actor=0.5"
PAIRS = "launcher=ray launcher.workers_per_actor=2"
UNEQUAL = "steps=null epochs=2 dataset.partition=dirichlet"
UNEQUAL += " budget=per_worker"  # so that workers end in different rounds
CHAOS = "launcher.chaos={seed:1,request:0.05,reply:0.05,late:0.05,twice:0.05}"


def spread_workers(patch):
    """Give each actor a node of its own, and the short lead of a large model; return the traffic of servers."""
    patch.setattr(history, "LEAD_BYTES", 0)
    return spread_actors(patch, 0, 1, 2, 3)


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


def wait_until(condition):
    deadline = time.monotonic() + LIMIT_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def train(folder, words):
    return distopt.run([*TASK.split(), *words.split(), f"output={folder}"])


def assert_as_simulated(run, folder, words):
    virtual = train(folder / "virtual", f"launcher=sim launcher.width=1 {words}")
    same_center(run, virtual)
    assert_same(run.commits, virtual.commits, ["update", "worker", "sequence", "loss", "bytes_up", "bytes_down"])
    evals = run.evals[run.evals["update"].isin(virtual.evals["update"])]  # an interruption adds one
    assert_same(evals, virtual.evals, ["update", "samples", "loss", "consensus_distance"])


@pytest.mark.slow
@pytest.mark.parametrize(
    "words", ["optimizer=gossip_pga optimizer.period=3", f"optimizer=sgp optimizer.overlap=2 {UNEQUAL}"]
)
def test_only_the_recorded_bytes_travel_until_training_ends(tmp_path, traffic, words):
    run = train(tmp_path, f"{SINGLE} {words} checkpoint.seconds=600")
    assert 1 <= sum(traffic.pushed) / run.commits["bytes_up"].sum() < 1.05
    training = Counter(traffic.calls[: traffic.calls.index("upload_replica")])
    assert training["report_round"] == len(run.commits)
    assert set(training) == {"fetch_initial_center", "fetch_snapshot", "fetch_plan", "report_round", "await_status"}
    assert not [warning for warning in run.info["warnings"] if "bytes_up" in warning]
    evaluated(run)
    assert_as_simulated(run, tmp_path, words)


@pytest.mark.slow
def test_rounds_wait_for_no_registry_and_overlap_for_no_transfer(tmp_path, traffic, monkeypatch):
    begun = {(worker, number): threading.Event() for worker in range(4) for number in range(1, 13)}
    waits = []
    report = PushClient._report_round
    write = Sender._write_message

    def report_late(client, commit):
        waits.append(begun[commit.worker, 6].wait(LIMIT_S))
        report(client, commit)

    def write_late(sender, connection, message):
        waits.append(begun[message.sender, message.round_number + 1].wait(LIMIT_S))
        write(sender, connection, message)

    monkeypatch.setattr(PushClient, "begin_window", lambda _, worker, number, state: begun[worker, number].set())
    monkeypatch.setattr(PushClient, "_report_round", report_late)
    monkeypatch.setattr(Sender, "_write_message", write_late)
    assert train(tmp_path, f"{SINGLE} optimizer=sgp optimizer.overlap=1").status == "done"
    assert waits == [True] * 4 * (12 + 11)


@pytest.mark.slow
def test_messages_of_complete_rounds_are_dropped(tmp_path, traffic, monkeypatch):
    ages = []

    def note_ages(client, worker, number, state):
        ages.extend(number - sent_in for _, sent_in in list(client._inbox._payloads))

    monkeypatch.setattr(PushClient, "begin_window", note_ages)
    train(tmp_path, f"{PAIRS} optimizer=dpsgd")
    assert max(ages) <= 4


@pytest.mark.slow
@pytest.mark.parametrize(("breaks", "warning"), [(1, "broke"), (1000, "arrays travel over Ray")])
def test_broken_connections_and_lost_calls_change_no_bit(tmp_path, traffic, monkeypatch, breaks, warning):
    put = Inbox.put
    remaining = iter([True] * breaks)

    def break_in_round_5(inbox, message):
        if message.round_number == 5 and threading.current_thread().name == "inbox" and next(remaining, False):
            raise ConnectionResetError
        put(inbox, message)

    monkeypatch.setattr(Inbox, "put", break_in_round_5)
    run = train(tmp_path, f"{PAIRS} optimizer=dpsgd {CHAOS}")
    assert ("push_message" in traffic.calls) == (breaks > 1)
    assert warning in " ".join(run.info["warnings"])
    assert_as_simulated(run, tmp_path, "optimizer=dpsgd")


@pytest.mark.slow
@pytest.mark.parametrize("stop", ["stop.updates=7", "stop.seconds=0.1 evaluate.every=null", "stop.accuracy=0.2"])
def test_training_ends_at_a_complete_round(tmp_path, traffic, stop):
    run = train(tmp_path, f"{PAIRS} optimizer=dpsgd steps=100000 evaluate.every=20 {stop}")
    assert run.status == "stopped"
    assert (run.commits.groupby("update").size() == 4).all()
    assert any("uploads its replica" in warning for warning in run.info["warnings"]) == ("accuracy" in stop)
    evaluated(run)
    replayed(run, tmp_path)


@pytest.mark.slow
def test_divergence_ends_all_workers_and_their_connections(tmp_path, traffic):
    words = "model=booth dataset=none optimizer=dpsgd local=sgd local.learning_rate=1000"
    assert train(tmp_path, f"{PAIRS} {words}").status == "diverged"
    wait_until(lambda: not [thread for thread in threading.enumerate() if thread.name.startswith(("inbox", "sender"))])


@pytest.mark.slow
def test_a_failed_worker_ends_the_run_at_a_round_that_replays(tmp_path, traffic, monkeypatch):
    def fail(client, worker, number, state):
        if (worker, number) == (2, 9):
            wait_until(lambda: client._history._complete == 8)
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


@pytest.mark.slow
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


@pytest.mark.slow
def test_a_meeting_is_one_call_with_the_recorded_bytes(tmp_path, monkeypatch):
    traffic = spread_actors(monkeypatch, 1, 2)
    own_budgets = "budget=per_worker"  # after a shared one, the last call of each worker is turned away
    run = train(tmp_path, f"{PAIRS} {own_budgets} optimizer=adpsgd model=mlp model.hidden=[200] checkpoint.seconds=600")
    assert sum(actor["calls"] for actor in run.info["actors"]) == len(run.commits)
    each = run.commits["bytes_up"].max()  # nothing is recorded for a worker whose neighbours are done
    assert 1 <= sum(traffic.pushes) / (2 * each * len(run.commits)) < 1.05
    assert not traffic.calls["read_state"]
    assert any("uses that node's link" in warning for warning in run.info["warnings"])
    evaluated(run)
    again = replayed(run, tmp_path)
    np.testing.assert_allclose(run.commits["commit_norm"], again.commits["commit_norm"], rtol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize("loss", ["fail", "replace"])
def test_meetings_resume_with_the_workers_states_despite_lost_calls(tmp_path, monkeypatch, loss):
    spread_actors(monkeypatch, 0, 1)
    interrupt_at(monkeypatch, 8)
    method = "optimizer=adpsgd optimizer.order=paper"
    words = f"{PAIRS} {method} {CHAOS} launcher.on_worker_loss={loss} checkpoint.seconds=600 name=run"
    assert train(tmp_path, words).status == "interrupted"
    run = train(tmp_path, words)
    assert run.status == "done"
    assert_complete(run.commits, 4)
    returns = run.events[run.events["kind"] == "returned"]
    assert returns["kept"].tolist() == (returns["sequence"] > 0).tolist()
    assert any("of state" in warning for warning in run.info["warnings"]) == (loss == "replace")
    assert command("replay", str(run.folder), cwd=tmp_path).returncode == 0


@pytest.mark.slow
def test_the_server_of_meetings_outlives_a_failed_worker(tmp_path, monkeypatch):
    def fail(client, worker, sequence, state):
        if (worker, sequence) == (3, 4):
            raise RuntimeError("broken")

    spread_actors(monkeypatch, 0, 1)
    monkeypatch.setattr(Client, "begin_window", fail)
    run = train(tmp_path, f"{PAIRS} optimizer=adpsgd")
    assert run.info["reason"].endswith("failed: RuntimeError: broken (host 127.0.0.1)")
    assert run.evals["update"].max() == run.commits["update"].max()


@pytest.mark.slow
def test_rounds_that_survive_a_lost_worker_state_their_cost(tmp_path, traffic):
    run = train(tmp_path, f"{PAIRS} optimizer=dpsgd launcher.on_worker_loss=replace")
    assert traffic.calls.count("write_messages") == 2 * 12
    assert any("relays all messages" in warning and "of state" in warning for warning in run.info["warnings"])
    assert_as_simulated(run, tmp_path, "optimizer=dpsgd")


def test_a_history_holds_a_worker_back_rather_than_lose_the_last_complete_round():
    states = [WorkerState(np.full(2, number, np.float32), (), (), ()) for number in range(6)]
    wire = Wire(states[0])
    kept = history.History([0], wire, lead=2)
    kept.reserve_states()
    for number in (1, 2):
        kept.add(0, number, states[number].params, states[number])
    kept.advance(2)
    for number in (3, 4):
        kept.add(0, number, states[number].params, states[number])
    with futures.ThreadPoolExecutor() as threads:
        too_far = threads.submit(kept.add, 0, 5, states[5].params, states[5])
        futures.wait([too_far], timeout=0.1)
        kept.close()
    assert isinstance(too_far.exception(), Ended)
    assert wire.read(kept.get_state(0, 2)).params.tolist() == kept.get_replica(0, 2).tolist() == [2, 2]
    with pytest.raises(KeyError):
        kept.get_replica(0, 1)


@pytest.mark.slow
def test_an_inbox_takes_whole_messages_from_those_with_its_token():
    inbox = Inbox(message_bytes=64)
    address = InboxAddress([0], inbox.token, inbox.listen("127.0.0.1"))
    over_ray = queue.SimpleQueue()
    message = PushedMessage(1, 1, np.arange(64, dtype=np.uint8))
    stranger = Sender(address._replace(socket=address.socket._replace(token=bytes(32))), over_ray.put, LIMIT_S)
    stranger.push(message)
    assert over_ray.get(timeout=LIMIT_S) is message
    with sockets.connect(address.socket, LIMIT_S) as cut_short:
        cut_short.sendall(bytes(40))
        cut_short.shutdown(socket.SHUT_WR)
        assert cut_short.recv(1) == b""
    assert not inbox._payloads
    neighbour = Sender(address, over_ray.put, LIMIT_S)
    neighbour.push(message)
    assert inbox.wait_for(1, 1).tolist() == list(range(64))
    wait_until(lambda: not neighbour._unconfirmed)
    assert over_ray.empty()
    for opened in (stranger, neighbour, inbox):
        opened.close()


@pytest.mark.slow
def test_ray_carries_a_message_that_gets_no_receipt():
    over_ray = queue.SimpleQueue()
    message = PushedMessage(1, 1, np.zeros(64, np.uint8))
    with closing(
        sockets.Listener("127.0.0.1", lambda connection: sockets.receive(connection, 999), "silent")
    ) as silent:
        sender = Sender(InboxAddress([0], bytes(32), silent.address), over_ray.put, timeout_s=0.1)
        sender.push(message)
        assert over_ray.get(timeout=LIMIT_S) is message
        sender.close()

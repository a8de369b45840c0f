"""What all-reduce workers wait for and send in a round, and that all of them enter the same collectives."""

import asyncio

import numpy as np
import pytest

import distopt
from distopt.launchers.ray.control import snapshots
from distopt.launchers.ray.control.gate import wait_until
from distopt.launchers.ray.modes import allreduce
from distopt.launchers.ray.modes.allreduce.backend import Coordinator
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.runs.stops import Stop
from tests.launchers.ray.thread_group import LIMIT_S, replace_group
from tests.launchers.ray.thread_nodes import spread_actors

pytestmark = [pytest.mark.slow, pytest.mark.threads]

TASK = (
    "model=booth dataset=none workers=2 optimizer=averaging optimizer.window=2 local=sgd local.learning_rate=0.01 "
    "steps=16 evaluate.every=1 launcher.exchange=allreduce"
)
ROUNDS = 8


@pytest.fixture
def entered(monkeypatch):
    return replace_group(monkeypatch, workers=2)


@pytest.fixture
def train(entered, monkeypatch, tmp_path):
    def train_with(coordinator, overrides=""):
        class Counting(coordinator):
            def start(self, center):
                entered.clear()  # those that compile
                super().start(center)

        Counting.__qualname__ = "Coordinator"  # pickled by this name, it keeps the test's variables
        Counting.__module__ = allreduce.__name__
        monkeypatch.setattr(allreduce, "Coordinator", Counting)
        return distopt.run(f"{TASK} {overrides} output={tmp_path}")

    return train_with


def test_a_collective_does_not_wait_for_the_coordinator(train, entered):
    class Late(Coordinator):
        async def announce_commit(self, commit, completed, *rest):
            await asyncio.wait_for(wait_until(lambda: entered[commit.worker] == commit.sequence), LIMIT_S)
            return await super().announce_commit(commit, completed, *rest)

    assert train(Late).status == "done"
    assert entered == {0: ROUNDS, 1: ROUNDS}


@pytest.mark.parametrize("overlap", [0, 1])
@pytest.mark.parametrize(("limit", "updates", "collectives"), [(2, 2, 2), (6, 3, 4)])
def test_only_a_stop_between_two_plans_discards_a_collective(train, entered, overlap, limit, updates, collectives):
    class Stopping(Coordinator):
        def publish(self, applied, began):
            super().publish(applied, began)
            if applied.version == 3:
                self.request_stop(Stop.at_setting("stop.loss", 1, "reached"))

    run = train(Stopping, f"fragments.overlap={overlap} stop.updates={limit}")
    assert run.status == "stopped"
    assert run.commits["update"].max() == run.evals["update"].max() == updates
    assert entered == {0: collectives, 1: collectives}


@pytest.mark.parametrize(
    ("is_remote", "overrides", "sent_after"),
    [
        (False, "", [1, 2, 3, 4, 5, 6, 7, 8]),
        (True, "", [8] * 8),
        (True, "stop.loss=1e-9", [1, 2, 3, 4, 5, 6, 7, 8]),
        (True, "checkpoint.seconds=600", [3] * 3 + [8] * 5),
    ],
)
def test_snapshots_cross_nodes_only_when_they_are_needed(train, tmp_path, is_remote, overrides, sent_after):
    versions = []

    class Recording(Coordinator):
        def open_endpoint(self, node):
            return Endpoint("another node" if is_remote else node)

        def publish(self, applied, began):
            super().publish(applied, began)
            if "checkpoint" in overrides and applied.version == 2:
                self.cut = asyncio.ensure_future(self.pause_at_cut())
                self.cut.add_done_callback(lambda _: self.resume_after_cut())

        def store_snapshot(self, update, center):
            versions.append(self.version)
            super().store_snapshot(update, center)

    run = train(Recording, overrides)
    assert versions == sent_after
    simulated = distopt.run(f"{TASK} launcher=sim output={tmp_path}")
    np.testing.assert_array_equal(run.evals["loss"], simulated.evals["loss"])
    np.testing.assert_array_equal(run.evals["time_s"][1:], run.commits["time_s"][::2])


@pytest.mark.parametrize("other_node", [0, 1])
def test_a_run_across_nodes_states_what_a_target_and_recovery_cost(train, monkeypatch, other_node):
    spread_actors(monkeypatch, 0, other_node)
    warnings = " ".join(train(Coordinator, "stop.loss=1e-9 launcher.on_worker_loss=replace").info["warnings"])
    assert ("stop.loss needs evaluations during training" in warnings) == bool(other_node)
    assert ("recover from checkpoints" in warnings) == bool(other_node)


def test_held_snapshots_are_copies_and_go_to_files_beyond_a_limit(monkeypatch):
    monkeypatch.setattr(snapshots, "SNAPSHOT_MEMORY", 16)
    sent = []
    outbox = snapshots.SnapshotOutbox(lambda update, center: sent.append((update, *center)), sends_at_once=False)
    center = np.zeros(1)
    for update in range(4):
        center[0] = 10 * update
        outbox.add(update, center)
    assert [held.flags.owndata for _, held in outbox._held] == [True, True, False, False]
    outbox.flush()
    assert sent == [(0, 0), (1, 10), (2, 20), (3, 30)]

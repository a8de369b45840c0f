"""With the default settings a real run continues after a stop or a loss, in every exchange mode."""

import threading
import time

import numpy as np
import pytest

import distopt
from distopt.launchers.ray import state_requests
from distopt.launchers.ray.actors import ActorPool
from distopt.launchers.ray.control import local_state
from distopt.launchers.ray.control.client import Client
from distopt.launchers.ray.modes.allreduce.backend import Coordinator
from distopt.launchers.ray.modes.allreduce.replicated_rule import ReplicatedRule
from distopt.launchers.ray.transport.shared_memory import Wire
from distopt.runs import checkpoint_plan, checkpoints
from distopt.runs.recorder import Recorder
from distopt.system.files.scratch import NoRoom
from distopt.training.worker.state import LocalState, WorkerState
from tests.launchers.ray.recovery import last_checkpoint
from tests.launchers.ray.scenes import MODES, ROUNDS, Scene
from tests.launchers.ray.thread_group import LIMIT_S

pytestmark = [pytest.mark.slow, pytest.mark.threads]


@pytest.fixture
def large_states(monkeypatch):
    monkeypatch.setattr(local_state, "SMALL_BYTES", 0)


def kill_worker(driver):
    driver._teams[-1].kill()


@pytest.mark.parametrize("mode", MODES)
def test_a_stopped_run_continues_although_its_workers_kept_no_states_before(mode, large_states, tmp_path, monkeypatch):
    scene = Scene(mode, tmp_path, monkeypatch)
    stopped = scene.play(scene.stop)
    assert stopped.status == "interrupted"
    scene.assert_continues(stopped)


@pytest.mark.parametrize("mode", ["server", "gossip"])
def test_a_stopped_run_with_small_states_continues(mode, tmp_path, monkeypatch):
    scene = Scene(mode, tmp_path, monkeypatch)
    scene.assert_continues(scene.play(scene.stop))


@pytest.mark.parametrize("mode", [mode for mode in MODES if mode != "pushed"])
def test_a_run_that_has_lost_a_worker_continues(mode, tmp_path, monkeypatch):
    scene = Scene(mode, tmp_path, monkeypatch)
    failed = scene.play(kill_worker)
    assert failed.status == "failed"
    assert "workers" in failed.info["reason"]
    scene.assert_continues(failed)


@pytest.mark.parametrize("is_killed", [False, True])
def test_all_reduce_sends_no_state_that_is_too_large_for_a_call_and_continues(is_killed, tmp_path, monkeypatch):
    monkeypatch.setattr("distopt.launchers.ray.modes.allreduce.client.INLINE_BYTES", 0)
    scene = Scene("allreduce", tmp_path, monkeypatch)
    cut = scene.play(kill_worker if is_killed else scene.stop)
    assert any("start afresh" in warning for warning in cut.info["warnings"]) == is_killed
    scene.assert_continues(cut, is_exact=not is_killed)


def test_a_collective_that_fails_after_its_update_was_planned_leaves_the_update_before(tmp_path, monkeypatch):
    scene = Scene("allreduce", tmp_path, monkeypatch)
    combine, plan_update, is_planned = ReplicatedRule.combine_messages, Coordinator._plan_update, threading.Event()

    def note_plan(coordinator, applied):
        plan_update(coordinator, applied)
        if applied.version == 12:
            is_planned.set()

    def fail_in_round_12(rule, message, number, counts):
        if number == 12 and is_planned.wait(LIMIT_S):
            raise ValueError("connection reset")
        return combine(rule, message, number, counts=counts)

    with monkeypatch.context() as patch:
        patch.setattr(Coordinator, "_plan_update", note_plan)
        patch.setattr(ReplicatedRule, "combine_messages", fail_in_round_12)
        failed = distopt.run(scene.words)
    assert (failed.status, last_checkpoint(failed.folder)) == ("failed", 11)
    scene.assert_continues(failed)


def test_large_inner_optimizers_start_afresh_after_a_loss_with_a_warning(large_states, tmp_path, monkeypatch):
    scene = Scene("server", tmp_path, monkeypatch)
    failed = scene.play(kill_worker)
    assert any("workers 0, 1: they start afresh" in warning for warning in failed.info["warnings"])
    scene.assert_continues(failed, is_exact=False)


def test_no_checkpoint_is_taken_without_the_states_of_a_worker_rule(large_states, tmp_path, monkeypatch):
    scene = Scene("server", tmp_path, monkeypatch)
    scene.words = [word for word in scene.words if not word.startswith(("optimizer=", "local="))]
    scene.words.append("optimizer=scaffold")
    failed = scene.play(kill_worker)
    assert not checkpoints.exists(failed.folder)
    assert any("the states of workers 0, 1 are missing" in warning for warning in failed.info["warnings"])
    assert (failed.folder / "model.npz").is_file()


@pytest.mark.parametrize("mode", ["server", "shards", "gossip"])
def test_a_lost_server_leaves_recent_parameters(mode, tmp_path, monkeypatch):
    scene = Scene(mode, tmp_path, monkeypatch)
    failed = scene.play(lambda driver: driver._mode.first_server.kill())
    assert failed.status == "failed"
    assert "a worker's latest parameters" in failed.info["reason"]
    known = failed.commits["update"].max()
    centers = [distopt.run([*scene.words, "launcher=sim", f"stop.updates={n}"]) for n in (known - 2, ROUNDS // 2)]
    saved, earlier, later = (
        np.concatenate([*np.load(run.folder / "model.npz").values()]) for run in (failed, *centers)
    )
    assert ((earlier - saved) * (saved - later) > 0).all()  # training moves in one direction


@pytest.mark.parametrize("mode", ["server", "shards", "allreduce", "regions", "gossip", "pushed"])
def test_a_periodic_checkpoint_needs_no_evaluator_and_is_off_the_clock(mode, large_states, tmp_path, monkeypatch):
    scene = Scene(mode, tmp_path, monkeypatch)
    write, written = Recorder.write_checkpoint, []
    pause_s = 2.0

    def write_slowly(recorder, checkpoint, **options):
        write(recorder, checkpoint, **options)
        if not written:
            written.append((checkpoint.update, recorder._streams["evals"].count, time.monotonic()))
            time.sleep(pause_s)

    def be_due(due, update, stopping=False):
        if written and update > written[0][0] + 10:
            scene.interrupt.requested = True
        return update >= 10 and not written

    monkeypatch.setattr(Recorder, "write_checkpoint", write_slowly)
    monkeypatch.setattr(checkpoint_plan.Due, "__call__", be_due)
    monkeypatch.setattr(ActorPool, "create_evaluator", lambda pool: pytest.fail("it needs a further process"))
    run = scene.play(lambda driver: None)
    update, evaluations, began = written[0]
    assert evaluations == (run.evals["update"] <= update).sum() > 0
    later = run.commits[run.commits["update"] > update]
    off_clock_s = time.monotonic() - began - (later["time_s"].max() - run.commits["time_s"].drop(later.index).max())
    assert off_clock_s > 0.9 * pause_s
    assert later["exchange_s"].sum() < later["time_s"].max() * run.config["workers"]
    assert not run.summary.get("checkpoint_s")


@pytest.mark.parametrize("mode", ["server", "overlapped allreduce", "gossip", "pushed"])
def test_a_run_that_is_not_stopped_copies_no_large_state(mode, large_states, tmp_path, monkeypatch):
    scene = Scene(mode, tmp_path, monkeypatch)
    write, trees = Wire.write, []
    monkeypatch.setattr(Wire, "write", lambda wire, tree, buffer: trees.append(type(tree)) or write(wire, tree, buffer))
    assert distopt.run([*scene.words, "stop.updates=5"]).status == "stopped"
    assert not {LocalState, WorkerState} & set(trees)


def test_a_stop_without_room_for_the_states_still_saves_the_model(large_states, tmp_path, monkeypatch):
    def lack_room(client):
        raise NoRoom("no room for the states")

    monkeypatch.setattr(Client, "_reserve_states", lack_room)
    scene = Scene("server", tmp_path, monkeypatch)
    stopped = scene.play(scene.stop)
    assert stopped.status == "interrupted"
    assert checkpoints.describe_failure("no room for the states") in stopped.info["warnings"]
    assert (stopped.folder / "model.npz").is_file()


def test_settings_that_rule_checkpoints_out_are_not_refused_and_take_none(tmp_path, monkeypatch):
    scene = Scene("server", tmp_path, monkeypatch)
    scene.words = [
        "optimizer=diloco",
        "optimizer.window=2",
        "workers=4",
        "steps=300",
        "fragments.count=2",
        "quorum.size=3",
    ]
    scene.words.append(f"output={tmp_path}")
    monkeypatch.setattr(state_requests.StateRequest, "poll", lambda request: pytest.fail("it asks for states"))
    stopped = scene.play(scene.stop)
    assert stopped.status == "interrupted"
    assert not checkpoints.exists(stopped.folder)

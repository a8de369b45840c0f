"""Checkpoints, resuming and worker replacement in every exchange mode, on real processes; each run is replayed."""

import signal

import numpy as np
import pytest

import distopt
from scripts.tools.processes import Launched
from tests.launchers.ray.recovery import has_recovered, hold_back, last_checkpoint
from tests.launchers.ray.replays import run_here
from tests.launchers.ray.threads import command
from tests.launchers.records import assert_complete

pytestmark = [pytest.mark.slow, pytest.mark.ray]

TASK = ["model.hidden=[64]", "batch_size=64", "optimizer.window=40", "evaluate.every=100", "epochs=null"]
TASK += ["budget=per_worker"]  # so that the steps of each worker are known
TRAIN = ["run", "launcher=ray", "name=run", *TASK, "checkpoint.every=10", hold_back(rounds=150)]
STREAMING = "fragments.count=2 fragments.overlap=2 fragments.blend=0.5 compression=int8"
CHAOS = "launcher.chaos={seed:1,request:0.01,reply:0.01,late:0.01,twice:0.01}"


def assert_whole(folder, workers, steps):
    """Check that the tables hold one run with every commit once, and that its replay agrees."""
    run = distopt.load(folder)
    assert run.status == "done", run.info["reason"]
    assert_complete(run.commits, workers)
    assert run.commits.groupby("worker")["steps"].sum().tolist() == [steps] * workers
    assert run.evals["update"].is_monotonic_increasing
    assert not run.evals.duplicated(["update", "split"]).any()
    replayed = command("replay", str(folder), cwd=folder.parent)
    assert replayed.returncode == 0, replayed.stdout + replayed.stderr
    return run


def center(folder):
    with np.load(folder / "model.npz") as arrays:
        return {name: arrays[name].tobytes() for name in arrays.files}


@pytest.mark.parametrize(
    ("workers", "settings"),
    [
        (4, "optimizer=adag launcher.servers=2"),
        (2, "optimizer=diloco launcher.exchange=allreduce"),
        (4, "optimizer=hierarchical optimizer.period=3"),
        (4, "optimizer=sgp optimizer.overlap=1"),
        (4, "optimizer=dynsgd launcher.servers=2 launcher.consistency=per_shard"),
        (2, f"optimizer=diloco {STREAMING}"),
        (2, f"optimizer=diloco launcher.exchange=allreduce {STREAMING} {CHAOS}"),
        (4, f"optimizer=ssp optimizer.bound=1 launcher.servers=2 {CHAOS}"),
        (4, f"optimizer=halos optimizer.period=3 {CHAOS}"),
        (4, f"optimizer=dpsgd {CHAOS}"),
        (4, f"optimizer=adpsgd {CHAOS}"),
    ],
)
@pytest.mark.shared_actors
def test_a_run_survives_a_killed_worker_and_resumes_after_a_signal(tmp_path, workers, settings):
    folder, steps = tmp_path / "results" / "run", 40 * 150
    words = [*TRAIN, f"workers={workers}", f"steps={steps}", "launcher.on_worker_loss=replace", *settings.split()]
    with Launched(*words, cwd=tmp_path) as launched:
        launched.wait_for(lambda: last_checkpoint(folder) > 0)
        launched.workers()[-1].kill()
        launched.wait_for(lambda: has_recovered(folder))
        before = last_checkpoint(folder)
        launched.wait_for(lambda: last_checkpoint(folder) > before)
        launched.process.send_signal(signal.SIGTERM)
        assert launched.end() == 130, launched.output
    ended = run_here(words, cwd=tmp_path)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    run = assert_whole(folder, workers, steps)
    assert run.info["resumed"][-1]["lost_commits"] == 0
    if settings in ("optimizer=diloco launcher.exchange=allreduce", "optimizer=sgp optimizer.overlap=1"):
        plain = [*TASK, f"workers={workers}", f"steps={steps}", *settings.split(), f"output={tmp_path / 'plain'}"]
        assert center(distopt.run(["launcher=ray", *plain]).folder) == center(folder), "the interruptions changed a bit"


@pytest.mark.parametrize(
    ("victim", "settings"),
    [
        ("RegionHost", "optimizer=halos optimizer.period=3"),
        ("ServerHost", "optimizer=adag launcher.servers=2"),
        ("CoordinatorHost", "optimizer=diloco launcher.exchange=allreduce"),
        ("RegistryHost", "optimizer=dpsgd"),
    ],
)
def test_a_killed_server_side_actor_is_restored(tmp_path, victim, settings):
    folder, steps = tmp_path / "results" / "run", 40 * 150
    with Launched(*TRAIN, "workers=2", f"steps={steps}", *settings.split(), cwd=tmp_path) as launched:
        launched.wait_for(lambda: last_checkpoint(folder) > 0)
        launched.actors(victim)[-1].kill()
        assert launched.end() == 0, launched.output
    (entry,) = assert_whole(folder, 2, steps).info["resumed"]
    assert "the parameter server failed" in entry["reason"]


def test_a_server_lost_before_the_last_evaluation_is_restored(tmp_path, monkeypatch):
    from distopt.launchers.ray.driver import Driver

    supervise_training = Driver._supervise_training
    killed = []

    def kill_server_after_training(driver):
        stop = yield from supervise_training(driver)
        if not killed:
            killed.append(driver._mode.first_server.kill())
        return stop

    monkeypatch.setattr(Driver, "_supervise_training", kill_server_after_training)
    run = distopt.run([*TRAIN[1:], "optimizer=adag", "workers=2", "steps=4000", f"output={tmp_path}"])
    (entry,) = assert_whole(run.folder, 2, 4000).info["resumed"]
    assert "the parameter server failed" in entry["reason"]

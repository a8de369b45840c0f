"""A sweep on Ray reuses its processes, and each run is what it would be alone."""

import json
import os
import signal

import numpy as np
import psutil
import pytest

import distopt
from distopt.config import compose
from distopt.launchers import reuse
from distopt.launchers.ray.hosts import session
from distopt.runner.sweep import Sweep
from scripts.tools.processes import distopt as command

pytestmark = [pytest.mark.slow, pytest.mark.ray]

SHORT = ["launcher=ray", "workers=2", "model.hidden=[8]", "epochs=1", "evaluate.points=2", "optimizer=averaging"]


def pids(run):
    return {actor["pid"] for actor in run.info["actors"]}


def sweep(folder, *variants, ended=None):
    configs = [(words, compose([*SHORT, *words.split(), f"output={folder}"])) for words in variants]
    return [distopt.load(end.folder) for end in Sweep(None, ended).run(configs)]


def assert_same_model(a, b):
    with np.load(a.folder / "model.npz") as one, np.load(b.folder / "model.npz") as other:
        assert one.files == other.files
        for name in one.files:
            np.testing.assert_array_equal(one[name], other[name])


def test_runs_share_processes_and_nothing_else(tmp_path):
    last = "optimizer=diloco workers=4 seed=2 local.learning_rate=0.02"
    runs = sweep(tmp_path, "optimizer=adag checkpoint.every=1", "optimizer=dpsgd workers=3 model.hidden=[5]", last)
    assert [run.status for run in runs] == ["done"] * 3
    assert pids(runs[0]) == pids(runs[1]) == pids(runs[2])
    assert not session.connected()
    alone = distopt.run([*SHORT, *last.split(), f"output={tmp_path / 'alone'}"])
    assert not pids(alone) & pids(runs[0])
    assert_same_model(runs[2], alone)
    assert runs[2].commits["loss"].tolist() == alone.commits["loss"].tolist()
    assert runs[2].info["exchanges"] == alone.info["exchanges"]


def test_a_process_that_dies_between_two_runs_is_replaced(tmp_path):
    def kill(end, run):
        if run.info["seed"] == 0:
            os.kill(min(pids(run)), signal.SIGKILL)

    first, second = sweep(tmp_path, "seed=0", "seed=1", ended=kill)
    assert second.status == "done"
    assert not pids(first) & pids(second)


def test_every_mode_may_follow_another(tmp_path):
    modes = "launcher.servers=2", "optimizer=hierarchical workers=4", "optimizer=adpsgd", "launcher.exchange=allreduce"
    runs = sweep(tmp_path, *modes, "seed=0", "workers=1")
    assert [run.status for run in runs] == ["done"] * 6
    assert pids(runs[0]) == pids(runs[1]) == pids(runs[2])
    assert not pids(runs[3]) & (pids(runs[2]) | pids(runs[4])), "collectives are set up once in a process"
    assert_same_model(runs[0], runs[4])


def test_a_vacant_process_holds_no_slots(tmp_path):
    with reuse.across_runs():
        run = distopt.run([*SHORT, f"output={tmp_path}"])
        for pid in pids(run):
            assert not [each.path for each in psutil.Process(pid).memory_maps() if "/dev/shm/distopt-" in each.path]


def test_a_tuning_starts_its_own_cluster_once(tmp_path):
    words = "trials=2", "seeds=1", "final_seeds=2", "launcher.address=null", f"output={tmp_path}"
    assert command("tune", *SHORT, *words, cwd=tmp_path).returncode == 0
    told = [json.loads(path.read_text()) for path in tmp_path.rglob("run.json")]
    assert len(told) >= 4
    (used,) = {frozenset(actor["pid"] for actor in each["actors"]) for each in told}
    assert not any(map(psutil.pid_exists, used))

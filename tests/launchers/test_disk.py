"""The estimate of a run's disk space against measured runs, and what is refused or warned of before training."""

import json
import os
import time
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.launchers import disk
from distopt.launchers.ray import disk as disk_on_ray
from distopt.launchers.ray.control import snapshots
from distopt.launchers.ray.transport import shared_memory
from distopt.launchers.ray.worker_loop import WorkerLoop
from distopt.runs import checkpoints
from distopt.runs.recorder import RESERVE
from distopt.system.files import scratch
from distopt.training.building import outline
from tests.launchers.ray.thread_group import replace_group
from tests.marks import needs_linux, threads

pytestmark = pytest.mark.slow

PARAMETERS = (64 + 1) * 1024 + (1024 + 1) * 10
TASK = "model.hidden=[1024] batch_size=4 evaluate.samples=4 local=adam workers=4 optimizer.window=1 steps=40"


def count_file_bytes(paths):
    sizes = {}
    for path in paths:
        with suppress(FileNotFoundError):
            sizes[path.stat().st_ino] = 512 * path.stat().st_blocks
    return sum(sizes.values())


def list_open_files(folder):
    for path in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):
            if path.readlink().parent == folder:
                yield path


@pytest.fixture
def peaks(tmp_path, monkeypatch):
    """Put all large arrays into scratch files, as those of a large model are; return the most bytes in both places."""
    measured = {"disk_output": 0, "disk_scratch": 0}
    reserve, fsync = scratch.reserve, os.fsync

    def measure(_):
        measured["disk_output"] = max(measured["disk_output"], count_file_bytes((tmp_path / "output").rglob("*.*")))
        measured["disk_scratch"] = max(measured["disk_scratch"], count_file_bytes(list_open_files(tmp_path)))

    monkeypatch.setattr(scratch, "folder", lambda: tmp_path)
    monkeypatch.setattr(scratch, "reserve", lambda *given: measure(reserve(*given)))
    monkeypatch.setattr(os, "fsync", lambda file: measure(fsync(file)))
    monkeypatch.setattr(scratch.Scratch.__init__, "__defaults__", (0,))
    monkeypatch.setattr(scratch, "FILE", 4 * PARAMETERS)
    for module, name in [(scratch, "IN_MEMORY"), (shared_memory, "SPILLED"), (snapshots, "SNAPSHOT_MEMORY")]:
        monkeypatch.setattr(module, name, 0)
    monkeypatch.setattr(disk_on_ray, "SNAPSHOT_MEMORY", 0)
    return measured


@needs_linux("the sizes of nameless files")
@pytest.mark.parametrize(
    "settings",
    [
        threads("optimizer=diloco", id="server"),
        threads("optimizer=diloco checkpoint.every=null", id="no checkpoints"),
        threads("optimizer=diloco launcher.servers=2", id="shards"),
        threads("optimizer=diloco launcher.exchange=allreduce launcher.cpus_per_actor=0.5", id="allreduce"),
        threads("optimizer=hierarchical", id="regions"),
        threads("optimizer=dpsgd", id="gossip"),
        threads("optimizer=adpsgd", id="meetings"),
        pytest.param("optimizer=diloco launcher=sim", id="simulation"),
        pytest.param("optimizer=adag launcher=sim checkpoint.every=20", id="asynchronous simulation"),
        pytest.param("optimizer=adag launcher=sim checkpoint.every=20 launcher.width=4", id="vectorized"),
    ],
)
def test_the_prediction_is_near_the_measured_peak(tmp_path, monkeypatch, capsys, peaks, settings):
    replace_group(monkeypatch, workers=4)
    written = []
    write, compute = checkpoints.write, WorkerLoop._compute_window

    def leave_time_for_checkpoints(*given):
        time.sleep(0.5 if len(written) <= checkpoints.KEPT and "null" not in settings else 0)
        return compute(*given)

    monkeypatch.setattr(checkpoints, "write", lambda *given: written.append(write(*given)))
    monkeypatch.setattr(WorkerLoop, "_compute_window", leave_time_for_checkpoints)
    words = f"{TASK} evaluate.points=4 checkpoint.every=2 {settings} output={tmp_path / 'output'}".split()
    assert main(["predict", *words, "--format=json"]) == 0
    predicted = json.loads(capsys.readouterr().out)
    assert distopt.run(words).status == "done"
    for place, measured in peaks.items():
        assert 0.8 * measured <= predicted[place] <= 1.3 * measured, place


def test_a_number_of_parameters_is_enough_for_a_prediction(capsys):
    words = "launcher=sim workers=8 optimizer=averaging local=adam steps=100 checkpoint.every=2 --parameters 1000000000"
    assert main(["predict", *words.split(), "--format=json"]) == 0
    model_bytes = 4 * 10**9
    checkpoint_bytes = (1 + 8 * 2) * model_bytes
    assert json.loads(capsys.readouterr().out)["disk_output"] == pytest.approx(model_bytes + 3 * checkpoint_bytes, 1e-3)


def check(monkeypatch, folder, free_bytes, settings="", total_bytes=10**12):
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=free_bytes, total=total_bytes))
    return disk.check(outline(validate(compose(f"{TASK} optimizer=diloco output={folder}/new/results {settings}"))))


@pytest.mark.parametrize("launcher", ["sim", "ray"])
def test_reported_free_space_only_warns(tmp_path, monkeypatch, launcher):
    settings = f"launcher={launcher} checkpoint.every=5"
    (warning,) = check(monkeypatch, tmp_path, 0, settings)
    assert "307.2 kB for model" in warning
    assert "checkpoints without room are skipped" in warning
    assert check(monkeypatch, tmp_path, 10**9, settings) == []


def test_a_file_system_without_a_size_has_room(tmp_path, monkeypatch):
    many = "steps=1000 evaluate.every=1"
    (warning,) = check(monkeypatch, tmp_path, 10**8, many)
    assert "TMPDIR" in warning
    assert check(monkeypatch, tmp_path, 0, many, total_bytes=0) == []


def test_a_killed_run_resumes_in_the_room_that_it_still_holds(tmp_path, monkeypatch):
    (tmp_path / RESERVE).write_bytes(bytes(4 * PARAMETERS))
    monkeypatch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=0, total=10**12))
    experiment = outline(validate(compose(f"{TASK} launcher=sim output={tmp_path}")))
    (warning,) = disk.check(experiment.with_settings({"resume": str(tmp_path)}))
    assert "the disk has 307.2 kB" in warning


def test_output_and_scratch_files_on_one_disk_count_together(tmp_path, monkeypatch):
    monkeypatch.setattr(scratch, "folder", lambda: tmp_path)
    settings = "model.hidden=[2000,2000] checkpoint.every=5"
    space = disk.estimate(outline(validate(compose(f"{TASK} optimizer=diloco {settings}"))), 40)
    needed = [sum(parts.values()) for parts in space]
    assert check(monkeypatch, tmp_path, max(needed), settings)
    assert not check(monkeypatch, tmp_path, sum(needed), settings)

"""Whichever write of a run fails, its folder stays readable and gets the model."""

import errno
import io
import shutil
from collections import Counter
from contextlib import suppress
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest
from rich.console import Console

import distopt
from distopt.config import compose
from distopt.errors import DistoptError
from distopt.launchers.ray.hosts.host import ServerHost
from distopt.runner import display
from distopt.runner import run as runner
from distopt.runs import checkpoints, growing_table, recorder
from distopt.system.files import scratch
from tests.launchers.ray.thread_group import replace_group
from tests.launchers.ray.threads import _known
from tests.marks import needs_linux, threads

TASK = "model=booth dataset=none optimizer=averaging workers=2 optimizer.window=1 steps=6"
TASK += " evaluate.points=1 model.start=[1,2]"
START = [1.0, 2.0]
FULL = errno.ENOSPC, "No space left on device"


class Torn(io.FileIO):
    """A file that takes half of what it is given."""

    def write(self, content):
        super().write(bytes(content)[: len(content) // 2])
        raise OSError(*FULL)


def fail_writes(monkeypatch, fails):
    """Fail the files for whose name and number of opening a function is true; return the openings so far."""
    openings = Counter()
    open_path, open_parquet = Path.open, pq.ParquetWriter

    def is_due(path):
        openings[path.name] += 1
        return fails(path.name, openings[path.name])

    def open_file(path, mode="r", *given, **options):
        if mode[0] in "wa" and "b" in mode and is_due(path):
            return Torn(path, mode.replace("b", ""))
        return open_path(path, mode, *given, **options)

    def open_table(path, schema):
        if is_due(path):
            raise OSError(*FULL)
        return open_parquet(path, schema)

    monkeypatch.setattr(growing_table, "FLUSH_S", 0)
    monkeypatch.setattr(Path, "open", open_file)
    monkeypatch.setattr(pq, "ParquetWriter", open_table)
    return openings


def read_model(folder):
    with np.load(folder / "model.npz") as arrays:
        return arrays["x"].tolist()


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory):
    """Simulations by the number of their updates."""
    folder = tmp_path_factory.mktemp("undisturbed")
    return {count: distopt.run(f"{TASK} launcher=sim steps={count}", output=folder) for count in range(1, 7)}


@pytest.mark.parametrize("launcher", ["sim", "replay", threads("ray")])
def test_whichever_write_fails_the_folder_is_readable_and_has_the_model(tmp_path, undisturbed, launcher):
    trace = f"launcher.trace={undisturbed[6].folder}" if launcher == "replay" else ""
    words = f"{TASK} launcher={launcher} {trace} checkpoint.every=2 name=run output={tmp_path}"
    folder = tmp_path / "run"
    with pytest.MonkeyPatch.context() as patch:
        openings = fail_writes(patch, lambda *_: False)
        distopt.run(words)
    writes = [(name, number) for name, count in openings.items() for number in range(1, min(count, 3) + 1)]
    assert {"commits.arrow", ".model.npz.partial", "evals.parquet.partial"} <= openings.keys()
    before_training = [("config.yaml", 1), (".reserve", 1), ("run.json", 1), (".run.json.partial", 1)]
    for write in writes:
        shutil.rmtree(folder, ignore_errors=True)
        with pytest.MonkeyPatch.context() as patch, suppress(OSError, DistoptError):
            fail_writes(patch, lambda *each, write=write: each == write)
            distopt.run(words)
        if write in before_training:
            assert not folder.exists() or distopt.load(folder).commits.empty
            continue
        updates = distopt.load(folder).commits["update"].tolist()
        last = max(updates, default=0)
        assert updates == sorted([*range(1, last + 1)] * 2), write
        assert read_model(folder) == (read_model(undisturbed[last].folder) if last else START), write
        assert not [*folder.rglob("*.partial")], write
        arrays, numbers = ({path.stem for path in folder.glob(f"checkpoints/*.{kind}")} for kind in ("npz", "json"))
        assert arrays == numbers, write


def test_a_checkpoint_without_room_warns_once_and_keeps_the_previous_one(tmp_path, monkeypatch, undisturbed):
    fail_writes(monkeypatch, lambda name, _: name.endswith(".npz.partial") and name[1] in "23456")
    run = distopt.run(f"{TASK} launcher=sim checkpoint.every=1", output=tmp_path)
    assert run.status == "done"
    assert read_model(run.folder) == read_model(undisturbed[6].folder)
    (warning,) = [each for each in run.info["warnings"] if "checkpoint is skipped" in each]
    assert "2.npz: No space left on device" in warning
    assert checkpoints.read(run.folder / "checkpoints" / "1.json").update == 1


def test_a_table_that_cannot_grow_stops_all_runs_that_train_together(tmp_path, monkeypatch):
    fail_writes(monkeypatch, lambda name, number: name == "evals.arrow" and number == 1)
    runs = runner.run_together([compose(f"{TASK} launcher=sim seed={seed} output={tmp_path}") for seed in (0, 1)])
    assert [run.status for run in runs] == ["failed", "failed"]
    assert all("evals.arrow: No space left" in run.info["reason"] for run in runs)
    assert (runs[0].folder / "model.npz").is_file()


def test_an_output_on_a_full_disk_ends_no_run(tmp_path, monkeypatch):
    class Output(io.StringIO):
        def write(self, text):
            if "update " in text or "skipped" in text:
                raise OSError(*FULL)
            return super().write(text)

    monkeypatch.setattr(display, "LOG_EVERY_S", 0)
    fail_writes(monkeypatch, lambda name, _: name == ".2.npz.partial")
    run = runner.run(compose(f"{TASK} launcher=sim checkpoint.every=2 output={tmp_path}"), Console(file=Output()))
    assert run.status == "done"


@needs_linux("posix_fallocate")
def test_the_models_room_is_held_during_training_and_is_free_when_it_is_saved(tmp_path, monkeypatch):
    held = []
    replacing = recorder.replacing

    def note_reserve(path):
        held.append(next(tmp_path.glob(f"*/{recorder.RESERVE}")).stat().st_blocks * 512 - recorder.RESERVED)
        return replacing(path)

    monkeypatch.setattr(recorder, "replacing", note_reserve)
    monkeypatch.setattr(checkpoints, "replacing", note_reserve)
    run = distopt.run("workers=1 steps=6 optimizer.window=1 launcher=sim checkpoint.every=4", output=tmp_path)
    assert held == pytest.approx([4 * run.info["parameters"], 0], abs=8192)


@pytest.mark.threads
@pytest.mark.parametrize(
    ("settings", "place"),
    [
        ("", "distopt.system.files.scratch.copies"),
        ("launcher.servers=2", "distopt.system.files.scratch.copies"),
        ("", "distopt.launchers.ray.protocol.ServerApi.fetch_checkpoint_arrays"),
        ("launcher.exchange=allreduce", "distopt.launchers.ray.control.local_state.LocalStates.put"),
        ("launcher.exchange=allreduce", "distopt.launchers.ray.control.client.Client._write_local_state"),
    ],
    ids=["server", "shard", "driver", "coordinator", "worker"],
)
def test_a_checkpoint_without_scratch_space_is_skipped(tmp_path, monkeypatch, settings, place):
    attempts = []

    def refuse(*_):
        attempts.append(place)
        raise scratch.NoRoom("no room in /scratch")

    replace_group(monkeypatch, workers=2)
    monkeypatch.setattr(place, refuse)
    words = f"{TASK} {settings} local=adam steps=40 checkpoint.every=15 launcher.chaos={{latency:0.03}}"
    run = distopt.run(words, output=tmp_path)
    assert (run.status, run.commits["update"].max()) == ("done", 40)
    assert any("checkpoint is skipped" in each and "no room in /scratch" in each for each in run.info["warnings"])
    assert 0 < len(attempts) <= 4, "each of two processes tries once for each of two checkpoints"


@pytest.mark.threads
def test_the_center_outlives_a_scratch_disk_that_fills_up(tmp_path, monkeypatch, undisturbed):
    monkeypatch.setattr("distopt.launchers.ray.control.snapshots.SNAPSHOT_MEMORY", 0)
    monkeypatch.setattr(scratch, "OVERFLOW_SHARE", 0)
    monkeypatch.setattr(scratch, "folder", lambda: tmp_path / "absent")
    run = distopt.run(TASK, output=tmp_path)
    assert run.status == "done", run.info["reason"]
    assert read_model(run.folder) == read_model(undisturbed[6].folder)


@pytest.mark.threads
def test_a_restart_returns_to_a_checkpoint_that_could_not_be_written(tmp_path, monkeypatch):
    skipped = []

    def refuse(folder, checkpoint, spared):
        skipped.append(checkpoint.update)
        if len(skipped) == 1:
            next(each for each in [*_known.values()] if isinstance(getattr(each, "_host", None), ServerHost)).kill()
        raise OSError(*FULL)

    monkeypatch.setattr(checkpoints, "write", refuse)
    run = distopt.run(f"{TASK} steps=40 checkpoint.every=5 launcher.chaos={{latency:0.03}}", output=tmp_path)
    assert run.status == "done", run.info["reason"]
    assert run.info["resumed"][0]["update"] == skipped[0]
    assert run.commits["update"].tolist() == sorted([*range(1, 41)] * 2)

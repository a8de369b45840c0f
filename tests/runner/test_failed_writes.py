"""Whichever write of a run fails, and for whatever reason, the run's model is saved and its folder stays readable."""

import errno
import io
import math
import os
import shutil
from collections import Counter
from contextlib import suppress
from itertools import cycle
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow.parquet as pq
import pytest
from rich.console import Console

import distopt
from distopt.cli import main
from distopt.config import compose
from distopt.errors import DistoptError, ResultsError
from distopt.launchers.ray.hosts.host import ServerHost
from distopt.runner import display
from distopt.runner import run as runner
from distopt.runs import checkpoints, growing_table, recorder
from distopt.system.files import rescue, scratch
from tests.launchers.ray.thread_group import replace_group
from tests.launchers.ray.threads import _known
from tests.marks import needs_linux, threads

TASK = "model=booth dataset=none optimizer=averaging workers=2 optimizer.window=1 steps=6"
TASK += " evaluate.points=1 model.start=[1,2]"
FULL = errno.ENOSPC, "No space left on device"


ERRORS = [errno.ENOSPC, errno.EDQUOT, errno.EACCES, errno.EIO, errno.ESTALE, errno.EROFS]


@pytest.fixture(autouse=True)
def refuge(tmp_path_factory, monkeypatch):
    folder = tmp_path_factory.mktemp("refuge")
    monkeypatch.setattr(scratch, "folder", lambda: folder)
    monkeypatch.setattr(rescue, "PATIENCE_S", 0.2)
    monkeypatch.setattr(rescue, "PAUSE_S", 0.01)
    return folder


class Torn(io.FileIO):
    """A file that takes half of what it is given."""

    error = FULL

    def write(self, content):
        super().write(bytes(content)[: len(content) // 2])
        raise OSError(*self.error)


def fail_writes(monkeypatch, fails, code=errno.ENOSPC):
    """Fail the files for whose name and number of opening a function is true; return the openings so far."""
    monkeypatch.setattr(Torn, "error", (code, os.strerror(code)))
    openings = Counter()
    open_path, open_parquet = Path.open, pq.ParquetWriter

    def is_due(path):
        openings[path.name] += 1
        return "distopt-rescued" not in str(path) and fails(path.name, openings[path.name])

    def open_file(path, mode="r", *given, **options):
        if mode[0] in "wa" and "b" in mode and is_due(path):
            return Torn(path, mode.replace("b", ""))
        return open_path(path, mode, *given, **options)

    def open_table(path, schema):
        if is_due(path):
            raise OSError(*Torn.error)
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


@pytest.mark.slow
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
    for write, code in zip(writes, cycle(ERRORS), strict=False):
        shutil.rmtree(folder, ignore_errors=True)
        with pytest.MonkeyPatch.context() as patch, suppress(OSError, DistoptError):
            fail_writes(patch, lambda *each, write=write: each == write, code)
            distopt.run(words)
        if write in before_training:
            assert not folder.exists() or distopt.load(folder).commits.empty
            continue
        run = distopt.load(folder)
        assert (run.status, run.commits["update"].tolist()) == ("done", sorted([*range(1, 7)] * 2)), write
        assert read_model(folder) == read_model(undisturbed[6].folder), write
        assert not [*folder.rglob("*.partial")], write
        arrays, numbers = ({path.stem for path in folder.glob(f"checkpoints/*.{kind}")} for kind in ("npz", "json"))
        assert arrays == numbers, write


@pytest.mark.slow
def test_a_checkpoint_without_room_warns_once_and_keeps_the_previous_one(tmp_path, monkeypatch, undisturbed):
    fail_writes(monkeypatch, lambda name, _: name.endswith(".npz.partial") and name[1] in "23456")
    run = distopt.run(f"{TASK} launcher=sim checkpoint.every=1", output=tmp_path)
    assert run.status == "done"
    assert read_model(run.folder) == read_model(undisturbed[6].folder)
    (warning,) = [each for each in run.info["warnings"] if "checkpoint is skipped" in each]
    assert "2.npz: No space left on device" in warning
    assert checkpoints.read(run.folder / "checkpoints" / "1.json").update == 1


def begin_outage(monkeypatch, code, openings=math.inf):
    """Fail so many openings of any file, from the first flush of the commits on."""
    failed = []

    def fails(name, number):
        if (failed or (name, number) == ("commits.arrow", 1)) and len(failed) < openings:
            failed.append(name)
            return True
        return False

    fail_writes(monkeypatch, fails, code)


@pytest.mark.slow
@pytest.mark.parametrize("openings", [1, 4, 9])
@pytest.mark.parametrize("code", ERRORS, ids=errno.errorcode.get)
def test_a_brief_outage_changes_no_result(tmp_path, monkeypatch, undisturbed, code, openings):
    begin_outage(monkeypatch, code, openings)
    run = distopt.run(f"{TASK} launcher=sim launcher.width=1", output=tmp_path)
    assert (run.status, run.folder.parent) == ("done", tmp_path)
    pd.testing.assert_frame_equal(run.commits, undisturbed[6].commits)
    assert read_model(run.folder) == read_model(undisturbed[6].folder)
    assert sum(f"{os.strerror(code)}; training goes on" in each for each in run.info["warnings"]) == 1


@pytest.mark.slow
@pytest.mark.parametrize("launcher", ["sim", threads("ray")])
@pytest.mark.parametrize("code", ERRORS, ids=errno.errorcode.get)
def test_after_a_lasting_outage_the_whole_run_is_elsewhere(tmp_path, monkeypatch, undisturbed, refuge, code, launcher):
    begin_outage(monkeypatch, code)
    (run,) = runner.run_together([compose(f"{TASK} launcher={launcher} output={tmp_path}")])
    stored = distopt.load(run.folder)
    assert refuge in run.folder.parents
    assert stored.status == "failed"
    assert stored.info["reason"].endswith(f"{os.strerror(code)}; the run and its model are saved in {run.folder}")
    assert stored.commits["update"].tolist() == undisturbed[6].commits["update"].tolist()
    assert stored.summary["train_loss_final"] == undisturbed[6].summary["train_loss_final"]
    assert read_model(run.folder) == read_model(undisturbed[6].folder)


@pytest.mark.slow
@pytest.mark.parametrize("loss", ["folder", "commits.arrow", "rows"])
def test_a_model_whose_folder_is_gone_still_predicts(tmp_path, monkeypatch, capsys, refuge, loss):
    words = "launcher=sim launcher.width=1 model=logistic workers=2 optimizer.window=1 steps=6 evaluate.points=1"
    expected = distopt.run(words, output=tmp_path / "plain")
    write, folder = recorder.Recorder.write, tmp_path / "run"

    def write_and_remove(self, news):
        write(self, news)
        if any(row["update"] == 3 for row in news.commits):
            if loss == "rows":
                os.truncate(folder / "commits.arrow", 100)
            else:
                shutil.rmtree(folder) if loss == "folder" else (folder / loss).unlink()

    monkeypatch.setattr(growing_table, "FLUSH_S", 0)
    monkeypatch.setattr(recorder.Recorder, "write", write_and_remove)
    assert main(["run", *words.split(), "name=run", f"output={tmp_path}"]) == 1
    (saved,) = refuge.glob("*/run")
    assert f"saved in {saved}" in "".join(capsys.readouterr()).replace("\n", "")
    images = np.random.default_rng(0).integers(17, size=(3, 8, 8))
    np.testing.assert_array_equal(distopt.load(saved).predict_proba(images), expected.predict_proba(images))
    assert distopt.load(saved).commits["update"].tolist()[-1] == 12
    assert loss == "folder" or str(saved) in distopt.load(folder).info["reason"]


@pytest.mark.slow
@needs_linux("posix_fallocate")
@pytest.mark.parametrize(
    ("code", "remedy"),
    [
        (errno.EDQUOT, "; make room or choose"),
        (errno.EFBIG, "; choose"),
        (errno.EOPNOTSUPP, None),
        (errno.EINVAL, None),
    ],
)
def test_a_refused_reservation_refuses_all_runs_and_leaves_nothing(tmp_path, monkeypatch, code, remedy):
    allowed = [True]

    def refuse(*_):
        if not (allowed and allowed.pop()):
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(os, "posix_fallocate", refuse)
    configs = [compose(f"{TASK} launcher=sim seed={seed} output={tmp_path}") for seed in (0, 1)]
    if remedy is None:
        assert [run.status for run in runner.run_together(configs)] == ["done", "done"]
        return
    with pytest.raises(ResultsError, match=f"output={tmp_path}: the model's 8 bytes .*{os.strerror(code)}{remedy}"):
        runner.run_together(configs)
    assert [*tmp_path.iterdir()] == []


@pytest.mark.slow
@pytest.mark.parametrize("launcher", ["sim", "sim launcher.width=1", threads("ray")])
@pytest.mark.parametrize("optimizer", ["dpsgd", "averaging", "downpour"])
def test_no_launcher_saves_weights_that_are_not_finite(tmp_path, launcher, optimizer):
    words = f"{TASK} optimizer={optimizer} workers=3 launcher={launcher} local=sgd local.learning_rate=1e30"
    (run,) = runner.run_together([compose(f"{words} output={tmp_path}")])
    assert run.status == "diverged"
    if (run.folder / "model.npz").exists():
        assert np.isfinite(read_model(run.folder)).all()
    else:
        assert optimizer == "dpsgd"
        assert any(each.startswith("model.npz is not saved") for each in run.info["warnings"])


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


@pytest.mark.slow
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


@pytest.mark.slow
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
    monkeypatch.setattr("distopt.launchers.ray.control.local_state.SMALL_BYTES", 0)  # small states stay in memory
    words = f"{TASK} {settings} local=adam steps=40 checkpoint.every=15 launcher.chaos={{latency:0.03}}"
    run = distopt.run(words, output=tmp_path)
    assert (run.status, run.commits["update"].max()) == ("done", 40)
    assert any("checkpoint is skipped" in each and "no room in /scratch" in each for each in run.info["warnings"])
    assert 0 < len(attempts) <= 4, "each of two processes tries once for each of two checkpoints"


@pytest.mark.slow
@pytest.mark.threads
def test_the_center_outlives_a_scratch_disk_that_fills_up(tmp_path, monkeypatch, undisturbed):
    monkeypatch.setattr("distopt.launchers.ray.control.snapshots.SNAPSHOT_MEMORY", 0)
    monkeypatch.setattr(scratch, "OVERFLOW_SHARE", 0)
    monkeypatch.setattr(scratch, "folder", lambda: tmp_path / "absent")
    run = distopt.run(TASK, output=tmp_path)
    assert run.status == "done", run.info["reason"]
    assert read_model(run.folder) == read_model(undisturbed[6].folder)


@pytest.mark.slow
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

"""A resume that cannot read a sound file deletes nothing, and works once the file can be read."""

import errno
import io
import os
from pathlib import Path

import pytest

import distopt
from distopt.errors import ResultsError
from distopt.runs import growing_table, recorder
from distopt.system.files import memory

pytestmark = pytest.mark.slow

TASK = "model=booth dataset=none optimizer=averaging workers=2 optimizer.window=1 steps=7 launcher=sim"


@pytest.fixture
def killed(tmp_path):
    """The folder of a run that died before it closed its tables."""
    finish = recorder.Recorder.finish

    def fail_run(self, outcome, *given, **options):
        return finish(self, outcome._replace(status="failed"), *given, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(growing_table.Stream, "close", growing_table.Stream.sync)
        patch.setattr(recorder.Recorder, "finish", fail_run)
        return distopt.run(f"{TASK} checkpoint.every=4", output=tmp_path).folder


def read_files(folder):
    return {path: path.read_bytes() for path in folder.rglob("[!.]*") if path.is_file()}


def check_resume(folder, patch, message):
    """Resume during the fault that a function patches in, and then without it."""
    before = read_files(folder)
    with pytest.MonkeyPatch.context() as monkeypatch:
        patch(monkeypatch)
        with pytest.raises(ResultsError, match=message):
            distopt.run(resume=folder)
    assert read_files(folder) == before
    run = distopt.run(resume=folder)
    assert (run.status, run.info["resumed"][0]["update"]) == ("done", 4)


@pytest.mark.parametrize(
    ("name", "number"), [("4.json", errno.EACCES), ("4.npz", errno.ESTALE), ("commits.arrow", errno.EIO)]
)
def test_a_read_error_is_no_damage(killed, name, number):
    open_path = Path.open

    class Unreadable(io.FileIO):
        def read(self, *_):
            raise OSError(number, os.strerror(number))

        readinto = read

    def open_file(path, *given, **options):
        return Unreadable(path) if path.name == name else open_path(path, *given, **options)

    message = rf"cannot be read \({os.strerror(number)}\); try again"
    check_resume(killed, lambda patch: patch.setattr(Path, "open", open_file), message)


def test_a_lack_of_memory_is_no_damage(killed):
    check_resume(killed, lambda patch: patch.setattr(memory, "free", lambda: 0), r"4\.npz: .* too little memory")

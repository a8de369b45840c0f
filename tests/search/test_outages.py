"""Sweeps and searches survive a brief loss of write access at any moment, and a lasting one stops them once."""

import builtins
import errno
import io
import json
import os
import shutil
import time
import traceback
from types import SimpleNamespace

import optuna
import pytest

import distopt
from distopt.cli import main
from distopt.system.files import rescue, scratch

TASK = "launcher=sim model=booth dataset=none local=sgd workers=2 optimizer.window=1 steps=6 epochs=null processes=1"
SEARCH = f"tune {TASK} optimizer=averaging trials=2 seeds=1 final_seeds=1"
COMMANDS = {
    "sweep": f"run -m {TASK} optimizer=averaging,downpour seed=0,1",
    "tuning": SEARCH,
    "study": f"{SEARCH} sampler=quasi_random workers=2,3",
    "advice": "advise model=booth dataset=none local=sgd workers=2 steps=40 optimizer=synchronous target=5 trials=2"
    " seeds=1 final_seeds=2 processes=1",
}
WRITERS = (*distopt.__path__, *optuna.__path__)
DEPTH = 4  # of the calls that tell one place in the code from another


def deny_writes(monkeypatch, folder, is_denied):
    """Fail each change below a folder for which a function is true, as the loss of permission does."""

    def guard(module, name, changes):
        function = getattr(module, name)

        def call(path, *given, **options):
            is_below = str(folder) in str(path)
            if is_below and changes(path, *given, **options) and is_denied():
                raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(path))
            return function(path, *given, **options)

        monkeypatch.setattr(module, name, call)

    for module in (io, builtins):
        guard(module, "open", lambda _, mode="r", *given, **options: not set(mode).isdisjoint("wax+"))
    guard(os, "open", lambda _, flags, *given, **options: flags & (os.O_WRONLY | os.O_RDWR))
    guard(os, "mkdir", lambda path, *given, **options: not os.path.exists(path))
    guard(shutil, "rmtree", lambda _, ignore_errors=False, **options: not ignore_errors)
    for name in ("rename", "replace", "unlink", "rmdir", "truncate"):
        guard(os, name, lambda path, *given, **options: os.path.exists(path))


def describe_output(folder):
    """Return the statuses of the runs, the other files, and the length of each journal and log."""
    runs = {path.parent for path in folder.glob("**/[!.]*/run.json")}
    statuses = sorted(json.loads((run / "run.json").read_text())["status"] for run in runs)
    files = [path for path in folder.rglob("*") if path.is_file() and runs.isdisjoint(path.parents)]
    files = [path for path in files if path.suffix != ".rename"]  # an empty lock that Optuna could not remove
    names = sorted(name for path in files if "/." not in (name := f"/{path.relative_to(folder)}"))
    lines = {name: (folder / name[1:]).read_text().count("\n") for name in names if name.endswith((".journal", ".log"))}
    return statuses, names, lines, sum((run / "commands.json").exists() for run in runs)


@pytest.mark.slow
@pytest.mark.parametrize("command", COMMANDS.values(), ids=COMMANDS)
def test_an_outage_at_every_kind_of_write_changes_nothing(tmp_path, monkeypatch, capsys, command):
    calm, struck = tmp_path / "calm", tmp_path / "struck"
    assert main([*command.split(), f"output={calm}"]) == 0
    answer = capsys.readouterr().out.splitlines()
    places, outage = set(), []

    def is_denied():
        """Begin an outage at each new place in the code. It lasts until the command waits."""
        frames = [(frame.f_code, line) for frame, line in traceback.walk_stack(None)]
        place = tuple(frame for frame in frames if frame[0].co_filename.startswith(WRITERS))[:DEPTH]
        if place not in places:
            places.add(place)
            outage.append(place)
        return bool(outage)

    struck.mkdir()
    monkeypatch.setattr(rescue, "time", SimpleNamespace(monotonic=lambda: 0, sleep=lambda _: outage.clear()))
    monkeypatch.setattr(rescue, "_gave_up_at", -rescue.PATIENCE_S)
    deny_writes(monkeypatch, struck, is_denied)
    assert main([*command.split(), f"output={struck}"]) == 0
    assert len(places) > 15
    assert describe_output(struck) == describe_output(calm)
    assert capsys.readouterr().out.splitlines()[-1].replace("struck", "calm") == answer[-1]


@pytest.mark.slow
@pytest.mark.parametrize("moment", ["summary.json", "model.npz"])
@pytest.mark.parametrize("command", [COMMANDS["sweep"], SEARCH], ids=["sweep", "tuning"])
def test_a_lasting_outage_stops_the_command_once_and_the_same_one_continues(tmp_path, capsys, command, moment):
    output = tmp_path / "output"
    words = [*command.split(), "launcher.width=1", f"output={output}"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(rescue, "PATIENCE_S", 0.05)
        patch.setattr(rescue, "PAUSE_S", 0.01)
        patch.setattr(rescue, "_gave_up_at", -rescue.PATIENCE_S)
        patch.setattr(scratch, "folder", lambda: tmp_path)
        deny_writes(patch, output, lambda: any(output.glob(f"*/{moment}")))
        assert main(words) == 1
    told = "".join(capsys.readouterr())
    assert told.count(f"output={output}: cannot be written (Permission denied)") == 1
    assert "failed" not in told
    assert ("the run and its model are saved in" in told) == (moment == "model.npz")
    assert main(words) == 0


@pytest.mark.parametrize("command", [COMMANDS["sweep"], SEARCH], ids=["sweep", "tuning"])
def test_an_impossible_output_is_refused_without_waiting(tmp_path, monkeypatch, capsys, command):
    (tmp_path / "file").touch()
    monkeypatch.setattr(
        rescue, "time", SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: pytest.fail("it waits"))
    )
    assert main([*command.split(), f"output={tmp_path / 'file' / 'runs'}"]) == 1
    assert "cannot be written (Not a directory)" in capsys.readouterr().err


def test_writes_after_a_lasting_failure_do_not_wait_until_one_has_succeeded(monkeypatch):
    pauses = []
    monkeypatch.setattr(rescue, "time", SimpleNamespace(monotonic=lambda: sum(pauses), sleep=pauses.append))
    monkeypatch.setattr(rescue, "_gave_up_at", -rescue.PATIENCE_S)
    for waited_s in (10, 20):
        rescue.retry_write(int)
        for _ in range(3):
            with pytest.raises(FileNotFoundError):
                rescue.retry_write(lambda: os.mkdir(""))
        assert sum(pauses) == waited_s

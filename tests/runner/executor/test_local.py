"""Processes side by side make what one would make, tell of it at once, and may be killed."""

import multiprocessing
import os
import signal
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from distopt.config import compose
from distopt.runner.attempts import Job, Made
from distopt.runner.executor.local import Child, work
from distopt.runs.stops import Cause, Stop
from tests.runner.sweeps import sweep

pytestmark = pytest.mark.slow


def test_processes_side_by_side_make_what_one_process_makes(tmp_path: Path) -> None:
    overrides = ("batch_size=1,2,3", "model.start=[1,2],[1]")
    alone, _ = sweep(tmp_path / "alone", *overrides)
    beside, told = sweep(tmp_path / "beside", *overrides, processes=2)
    assert [end.status for end in beside] == [end.status for end in alone] == ["stopped", "failed"] * 3
    assert told.count("failed: model.start=[1]: ") == 3
    for one, other in zip(alone[::2], beside[::2], strict=True):
        assert one.folder
        assert other.folder
        assert (one.folder / "model.npz").read_bytes() == (other.folder / "model.npz").read_bytes()
    again, _ = sweep(tmp_path / "beside", *overrides, processes=2)
    assert [end.before for end in again] == [True, False] * 3


def test_what_a_process_has_made_is_told_before_it_makes_the_rest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distopt.runner.executor.local.work", once_told)
    told = lambda *_: (tmp_path / "told").touch()  # noqa: E731
    ends, _ = sweep(tmp_path, "seed=0,1,2,3", processes=2, together=1, ended=told)
    assert [end.reason for end in ends] == ["not made"] * 4


def once_told(jobs: Sequence[Job]) -> Made:
    """Make nothing, and all but the first runs only once the sweep has told of others."""
    output = Path(jobs[0].output)
    try:
        (output / "first").touch(exist_ok=False)
    except FileExistsError:
        while not (output / "told").exists():
            time.sleep(0.01)
    return Made([Stop(Cause.FAILURE, "not made")] * len(jobs))


def test_ctrl_c_during_the_imports_of_a_process_is_left_to_its_parent(monkeypatch, capfd) -> None:
    start = multiprocessing.context.SpawnProcess.start

    def start_and_interrupt(process):
        start(process)
        os.kill(process.pid, signal.SIGINT)

    monkeypatch.setattr(multiprocessing.context.SpawnProcess, "start", start_and_interrupt)
    monkeypatch.setattr("distopt.runner.executor.local.work", list_blocked_signals)
    with closing(Child({}, None)) as child:
        assert child.make([Job.of("any", compose(["launcher=sim"]))]).runs == []
    assert "Traceback" not in capfd.readouterr().err


def list_blocked_signals(jobs: Sequence[Job]) -> Made:
    return Made([str(number) for number in signal.pthread_sigmask(signal.SIG_BLOCK, [])])


def test_a_process_that_is_killed_costs_its_runs_and_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("distopt.runner.executor.local.work", kill)
    ends, told = sweep(tmp_path, "batch_size=1,2,3", processes=2)
    assert [end.status for end in ends] == ["failed"] * 3
    assert "the process that made it was killed" in told


def kill(jobs: Any) -> None:
    """Die as of a lack of memory."""
    os.kill(os.getpid(), signal.SIGKILL)


def test_what_is_under_way_when_a_process_is_killed_is_made_at_last(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("distopt.runner.executor.local.work", kill_once)
    ends, _ = sweep(tmp_path, "batch_size=1,2,3,4,5", processes=2)
    assert [end.status for end in ends] == ["stopped"] * 5


def kill_once(jobs: Sequence[Job]) -> Made:
    """Die in the first process of a sweep."""
    try:
        (Path(jobs[0].output) / "killed").touch(exist_ok=False)
    except FileExistsError:
        return work(jobs)
    os.kill(os.getpid(), signal.SIGKILL)
    return Made([])


def test_what_a_process_had_made_before_it_was_killed_counts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("distopt.runner.executor.local.work", kill_afterwards)
    ends, told = sweep(tmp_path, "seed=0", processes=2)
    assert [end.status for end in ends] == ["stopped"]
    assert "repeated" not in told


def kill_afterwards(jobs: Sequence[Job]) -> None:
    """Die before the results are told."""
    work(jobs)
    kill(jobs)

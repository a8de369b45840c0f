"""Windows that other threads compute before they are due are the windows that are computed when they are."""

import math
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import pytest

import distopt
from distopt.launchers.inprocess import cores, windows

pytestmark = pytest.mark.slow

UNEVEN = ["cluster.step.law=exponential", "cluster.step.spread=0.5"]
FAILING = [*UNEVEN, "cluster.failures.mean_time_s=0.1", "cluster.failures.downtime_s=0.05"]


@pytest.mark.parametrize(
    ("optimizer", "cluster"),
    [
        ("downpour", FAILING),
        ("gem", FAILING),  # workers pull the center before they commit
        ("backup", UNEVEN),  # late commits are dropped
        ("synchronous", FAILING),
        ("zealous", FAILING),  # a worker's window ends when the server is free
        ("adpsgd", FAILING),
        ("dpsgd", UNEVEN),
        ("hierarchical", FAILING),
    ],
)
def test_windows_ahead_change_no_bit(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, optimizer: str, cluster: list[str]
) -> None:
    asked: list[str] = []

    class Core(ThreadPoolExecutor):
        def submit(self, *args, **kwargs):  # type: ignore[no-untyped-def]
            asked.append(self._thread_name_prefix)
            return super().submit(*args, **kwargs)

    three = [Core(1, name) for name in "abc"]
    monkeypatch.setattr(cores, "get_core_pool", lambda: three)
    task = [f"optimizer={optimizer}", "launcher=sim", "launcher.width=1", "workers=5", "stop.updates=60", *cluster]
    runs = []
    for least in (math.inf, 0):
        monkeypatch.setattr(windows, "WORTHWHILE", least)
        assert not asked
        runs.append(distopt.run([*task, "optimizer.window=3", f"output={tmp_path}"]))
    assert set(asked) == set("abc")
    due, ahead = runs
    assert due.commits.equals(ahead.commits)
    assert due.events.equals(ahead.events)
    with np.load(due.folder / "model.npz") as one, np.load(ahead.folder / "model.npz") as other:
        assert all(one[name].tobytes() == other[name].tobytes() for name in one.files)

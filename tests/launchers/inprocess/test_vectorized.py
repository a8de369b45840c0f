"""The batched engine gives what one window at a time gives, within the reordering of floating-point sums."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest

import distopt
from distopt.launchers.inprocess.vectorized.programs import Programs
from tests.launchers.inprocess.agreement import CLOSE, FAILING, HETEROGENEOUS, SAME
from tests.marks import repetition


@pytest.mark.parametrize(
    ("optimizer", "cluster"),
    [
        ("adag", HETEROGENEOUS),
        repetition("downpour", FAILING),
        repetition("aeasgd", FAILING),
        repetition("easgd", HETEROGENEOUS),
        repetition("synchronous", []),
        ("ssp", HETEROGENEOUS),  # fast workers wait
        ("ringmaster", HETEROGENEOUS),  # late commits are dropped
        ("gem", HETEROGENEOUS),  # workers pull the center before they commit
        ("zealous", HETEROGENEOUS),  # the server's load decides how long windows are
        repetition("ssp", FAILING),
        ("adpsgd", FAILING),  # who returns starts from its own value
        repetition("aeasgd", [*FAILING, "optimizer.atomic=false"]),
        repetition("adag", [*HETEROGENEOUS, "optimizer.placement=worker"]),
        repetition("zealous", FAILING),
        repetition("rennala", HETEROGENEOUS),
        repetition("backup", [*HETEROGENEOUS, "optimizer.backups=4"]),
    ],
)
def test_a_batch_gives_what_single_windows_give(tmp_path: Path, optimizer: str, cluster: list[str]) -> None:
    overrides = [f"optimizer={optimizer}", "launcher=sim", "workers=13", "epochs=3", f"output={tmp_path}", *cluster]
    single, batched = (distopt.run([*overrides, f"launcher.width={width}"]) for width in (1, 4))
    assert single.status == batched.status == "done"  # also of what an elastic rule conserves
    for name in SAME:
        assert single.commits[name].tolist() == batched.commits[name].tolist(), name
    for name in CLOSE:
        np.testing.assert_allclose(single.commits[name], batched.commits[name], rtol=1e-4, atol=1e-6, err_msg=name)
    with np.load(single.folder / "model.npz") as one, np.load(batched.folder / "model.npz") as many:
        for name in one.files:
            np.testing.assert_allclose(one[name], many[name], rtol=1e-4, atol=1e-5)


def test_a_diverging_batch_keeps_the_last_finite_center(tmp_path: Path) -> None:
    run = distopt.run(
        ["launcher=sim", "workers=8", "launcher.width=4", "model=rosenbrock", "dataset=none", "optimizer=downpour",
         "local=sgd", "local.learning_rate=0.0008", "optimizer.window=1", "stop.updates=1000", f"output={tmp_path}"]
    )  # fmt: skip
    assert run.status == "diverged"
    assert len(run.commits) > 1
    assert f"update {run.commits['update'].max() + 1}:" in run.info["reason"]
    with np.load(run.folder / "model.npz") as model:
        assert np.isfinite(model["x"]).all()


@pytest.mark.vectorized
def test_a_run_compiles_what_an_earlier_one_could_not(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    pull, errors = Programs._restart, [MemoryError()]

    def fail_once(*arguments: Any) -> Any:
        if errors:
            raise errors.pop()
        return pull(*arguments)

    monkeypatch.setattr(Programs, "_restart", fail_once)
    words = ["launcher=sim", "workers=5", "epochs=4", "model=logistic", *FAILING, f"output={tmp_path}"]
    assert [distopt.run(words).status for _ in range(2)] == ["failed", "done"]

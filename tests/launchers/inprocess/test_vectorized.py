"""The batched engine gives what one window at a time gives, within the reordering of floating-point sums."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest

import distopt
from distopt.launchers.inprocess.vectorized.programs import Programs
from tests.launchers.inprocess.agreement import FAILING

pytestmark = pytest.mark.slow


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

"""Averages of the center: their values, what is evaluated beside the center, and who has none."""

from pathlib import Path
from typing import Any

import jax.numpy as jnp
import numpy as np
import pytest

import distopt
from distopt.errors import ConfigError
from distopt.optimizers.downpour import downpour
from distopt.optimizers.parts.averaged import averaged
from distopt.rules import NOBODY, Commits
from tests.small import experiment

SMALL = ["launcher=sim", "model=logistic", "local=sgd", "local.learning_rate=0.3", "workers=3", "epochs=1"]


def averages(kind: str, decay: float, moves: list[float], steps: int = 1, worker: int = 0) -> list[float]:
    """The average of a center that moves by these numbers."""
    rule = averaged(downpour(), kind, decay)
    center = jnp.zeros(1)
    state, found = rule.server.init(center, 1), []
    for move in moves:
        who, message = jnp.array([worker]), jnp.full((1, 1), move)
        commits = Commits(who, jnp.zeros(1, int), message, center[None], jnp.array([steps]))
        center, state, *_ = rule.server.update(commits, state, center)
        assert rule.evaluated(center, state).params is center
        found.append(float(rule.evaluated(center, state).average[0]))
    return found


def test_values() -> None:
    np.testing.assert_allclose(averages("polyak", 0.5, [1, 1, 1, 1]), [0.5, 1, 1.5, 2])
    np.testing.assert_allclose(averages("ema", 0.5, [1, 1, 1]), [0.5, 1.25, 2.125])
    np.testing.assert_allclose(averages("ema", 0.5, [1, 1], steps=2), [0.75, 1.6875])  # as much as two steps forget
    np.testing.assert_allclose(averages("ema", 0, [1, 1]), [1, 2])
    assert averages("ema", 0.5, [0, 0]) == [0, 0]
    for kind in ("ema", "polyak"):
        assert averages(kind, 0.5, [1], worker=NOBODY) == [0]  # an update without commits does not count


@pytest.mark.thorough
@pytest.mark.parametrize("optimizer", ["adag", "synchronous"])
def test_the_average_is_evaluated_beside_the_center_and_changes_nothing(tmp_path: Path, optimizer: str) -> None:
    overrides = [*SMALL, f"optimizer={optimizer}", "evaluate.points=2", f"output={tmp_path}"]
    plain = distopt.run(overrides)
    single, batched = (
        distopt.run([*overrides, "evaluate.average=ema", "evaluate.decay=0.9", f"launcher.width={width}"])
        for width in (1, 3)
    )
    for run in (single, batched):
        np.testing.assert_allclose(run.evals["loss"], plain.evals["loss"], rtol=1e-4)
        first, last = run.evals.iloc[0], run.evals.iloc[-1]
        assert first["average_loss"] == pytest.approx(first["loss"], rel=1e-6)
        assert last["loss"] != last["average_loss"] < first["loss"]
        assert run.summary["validation_average_loss_final"] == last["average_loss"]
        assert "average_loss" in [metric.name for metric in run.metrics]
    np.testing.assert_allclose(single.evals["average_loss"], batched.evals["average_loss"], rtol=1e-4)
    with np.load(Path(single.folder) / "model.npz") as arrays:
        assert {name for name in arrays if name.startswith("average/")} == {
            f"average/{name}" for name in arrays if not name.startswith("average/")
        }


@pytest.mark.parametrize(
    ("optimizer", "top", "word"),
    [
        ("ensemble", {}, "evaluate.average=ema optimizer=ensemble: it evaluates an ensemble"),
        ("dpsgd", {"topology": {"name": "ring"}, "workers": 3}, "has no center"),
    ],
)
def test_without_a_center_there_is_no_average(optimizer: str, top: dict[str, Any], word: str) -> None:
    evaluate = {"points": 1, "every": 1, "samples": 10, "average": "ema", "decay": 0.9}
    settings = {"order": "atc"} if optimizer == "dpsgd" else {}
    with pytest.raises(ConfigError, match=word):
        experiment(optimizer, settings=settings, evaluate=evaluate, **top)

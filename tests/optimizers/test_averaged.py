"""Averages of the center: their values, and what is evaluated beside the center in each exchange mode."""

from pathlib import Path
from typing import Any

import jax.numpy as jnp
import numpy as np
import pytest

import distopt
from distopt.errors import ResultsError
from distopt.optimizers.downpour import downpour
from distopt.optimizers.parts.averaged import averaged
from distopt.rules import NOBODY, Commits

pytestmark = pytest.mark.slow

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
    np.testing.assert_allclose(averages("ema", 0.5, [1, 1, 1]), [1, (1 + 2 * 2) / 3, (1 + 2 * 2 + 4 * 3) / 7])
    np.testing.assert_allclose(averages("ema", 0.5, [1, 1], steps=2), [1, (1 + 4 * 2) / 5])  # two steps forget more
    np.testing.assert_allclose(averages("ema", 0.999, [1, 0, 0]), [1, 1, 1])  # the start has no weight
    np.testing.assert_allclose(averages("ema", 1 - 1e-9, [1, 1, 1]), [1, 1.5, 2])
    np.testing.assert_allclose(averages("ema", 0, [1, 1]), [1, 2])
    assert averages("ema", 0.5, [0, 0]) == [0, 0]
    np.testing.assert_allclose(averages("polynomial", 0.5, [1, 1, 1]), [1, 1.9, 2.8])
    for kind in ("ema", "polyak", "polynomial"):
        assert averages(kind, 0.5, [1], worker=NOBODY) == [0]  # an update without commits does not count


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


def train_on_bowl(folder: Path, *overrides: str) -> tuple[np.ndarray, np.ndarray, Any]:
    """Return the evaluated points of a run, its saved average, and its evaluations."""
    task = "launcher=sim model=booth model.noise=3 dataset=none workers=4 steps=12 optimizer.window=2 evaluate.every=1"
    run = distopt.run(task, "local=sgd local.learning_rate=0.02", *overrides, output=str(folder))
    with np.load(run.folder / "model.npz") as arrays:
        return run.evals[["x0", "x1"]].to_numpy(), arrays["average/x"], run.evals


@pytest.mark.parametrize(
    "method",
    [
        "optimizer=sgp optimizer.overlap=1",
        "optimizer=sgp launcher.width=4",
        "optimizer=gradient_tracking",
        "optimizer=adpsgd cluster.failures.mean_time_s=0.05",
        "optimizer=adpsgd launcher.width=4",
        "optimizer=fedbuff optimizer.buffer=1",
    ],
)
def test_the_polynomial_average_is_that_of_what_is_evaluated(tmp_path: Path, method: str) -> None:
    points, saved, evals = train_on_bowl(tmp_path, method, "evaluate.average=polynomial")
    average, losses = points[0], []
    for t, point in enumerate(points):
        average = average + 9 / (t + 8) * (point - average) if t else point
        losses.append((average[0] + 2 * average[1] - 7) ** 2 + (2 * average[0] + average[1] - 5) ** 2)
    np.testing.assert_allclose(saved, average, rtol=1e-5)
    np.testing.assert_allclose(evals["average_loss"], losses, rtol=1e-3)
    assert evals["average_loss"].iloc[-1] != evals["loss"].iloc[-1]


def test_the_moving_average_of_gossip_counts_the_steps_of_all_workers(tmp_path: Path) -> None:
    points, saved, evals = train_on_bowl(tmp_path, "optimizer=dpsgd evaluate.average=ema evaluate.decay=0.9")
    ages = np.arange(len(points) - 1)[::-1]
    np.testing.assert_allclose(saved, np.average(points[1:], axis=0, weights=0.9 ** (4 * 2 * ages)), rtol=1e-5)
    assert "worst_replica_loss" in evals


def test_regions_average_the_global_center(tmp_path: Path) -> None:
    points, saved, _ = train_on_bowl(tmp_path, "optimizer=hierarchical optimizer.period=2 evaluate.average=polyak")
    centers = points[[True, *(np.diff(points, axis=0) != 0).any(axis=1)]]
    assert 2 < len(centers) < len(points)
    np.testing.assert_allclose(saved, centers.mean(axis=0), rtol=1e-5)


def test_each_member_of_an_ensemble_is_averaged(tmp_path: Path) -> None:
    run = distopt.run(SMALL, "optimizer=ensemble evaluate.average=ema evaluate.decay=0", output=str(tmp_path))
    np.testing.assert_allclose(run.evals["average_loss"], run.evals["loss"], rtol=1e-5)
    with pytest.raises(ResultsError, match="exported together"):
        run.export(average=True, member=0)

"""A round weights unequal shards by their samples, in every exchange mode."""

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.schema.choices import descriptions
from distopt.training.building import build
from tests.clients.tools import built
from tests.launchers.ray.thread_group import replace_group
from tests.marks import threads

pytestmark = pytest.mark.slow

SIZES = {"a": 850, "b": 50, "c": 100, "d": 50}
SLOPES = {"a": 1.0, "b": -1.0, "c": -2.0, "d": -1.0}
TASK = (
    "model=linear dataset=csv dataset.label=y dataset.kind=numbers dataset.key=user dataset.partition=key local=sgd "
    "local.learning_rate=0.05 optimizer.window=2 evaluate.points=1 evaluate.clients=false stop.updates=120"
)


@pytest.fixture(scope="module")
def table(tmp_path_factory):
    """A file of four users whose best lines differ, and the overrides that train on it."""
    rng = np.random.default_rng(0)
    parts = []
    for user, size in SIZES.items():
        x = rng.normal(size=size)
        parts.append(pd.DataFrame({"user": user, "x": x, "y": SLOPES[user] * x}))
    folder = tmp_path_factory.mktemp("users")
    rows = pd.concat(parts).round(4)
    rows.to_csv(folder / "users.csv", index=False)
    return rows, f"{TASK} dataset.file={folder / 'users.csv'} output={folder}"


def measure_excess(run, rows):
    """Return the run's squared error over that of least squares."""
    least = np.mean((np.polyval(np.polyfit(rows["x"], rows["y"], 1), rows["x"]) - rows["y"]) ** 2)
    return np.mean((np.ravel(run.predict(rows[["x"]])) - rows["y"]) ** 2) / least


@pytest.mark.parametrize(
    "method",
    [
        "optimizer=synchronous",
        "optimizer=hierarchical optimizer.period=2",
        "optimizer=averaging cluster.network.collective=ring",
        "optimizer=averaging cluster.server.count=2",
        "optimizer=diloco fragments.count=2",
        "optimizer=synchronous compression=ef21 compression.encoder.share=0.5",
    ],
)
def test_rounds_minimize_the_loss_over_all_samples_unless_shards_are_to_count_equally(table, method):
    rows, task = table
    assert measure_excess(distopt.run(f"launcher=sim {task} {method}"), rows) < 1.05
    assert measure_excess(distopt.run(f"launcher=sim {task} {method} clients.weighting=equal"), rows) > 1.5


@pytest.mark.parametrize(
    ("method", "mode"),
    [
        threads("optimizer=synchronous", "launcher.servers=2"),
        threads("optimizer=diloco compression=bf16", "launcher.servers=2"),
        threads("optimizer=synchronous", "launcher.exchange=allreduce"),
        threads("optimizer=fedavg", "launcher.exchange=allreduce"),
        threads("optimizer=synchronous compression=randomk compression.share=0.5", "launcher.exchange=allreduce"),
        threads("optimizer=synchronous compression=bf16", "launcher.exchange=allreduce"),
        threads("optimizer=hierarchical optimizer.period=2", ""),
    ],
)
def test_real_workers_train_as_simulated_ones_in_every_mode(table, monkeypatch, method, mode):
    rows, task = table
    replace_group(monkeypatch, len(SIZES))
    words = f"{task} {method} {mode} stop.updates=null steps=24"
    real, simulated = distopt.run(f"{words} launcher.cpus_per_actor=0.25"), distopt.run(f"{words} launcher=sim")
    np.testing.assert_allclose(real.predict(rows[["x"]]), simulated.predict(rows[["x"]]), atol=1e-4)
    assert real.summary["bytes_up"] == simulated.summary["bytes_up"]
    assert "allreduce" in mode or main(["replay", str(real.folder)]) == 0


@pytest.mark.parametrize("name", descriptions("optimizer"))
def test_unequal_shards_have_weights_wherever_a_method_accepts_them_and_even_ones_have_none(name):
    try:
        expected = built(f"optimizer={name} clients.weighting=samples").budget.shares
    except ConfigError:
        expected = None
    np.testing.assert_array_equal(built(f"optimizer={name} clients.weighting=auto").budget.shares, expected)
    even = build(validate(compose(f"launcher=sim model=logistic optimizer={name} clients.weighting=auto".split())))
    assert even.budget.shares is None


def test_a_robust_rule_counts_every_commit_once():
    assert built("optimizer=synchronous").budget.shares is not None
    assert built("optimizer=synchronous fold=median").budget.shares is None

"""Every method weights unequal shards by their samples, in every exchange mode."""

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.schema.choices import descriptions
from distopt.training.building import build
from tests.clients.tools import SIZES as USERS
from tests.clients.tools import built, trained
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
        "optimizer=adag stop.updates=2400 local.learning_rate=0.01",
        "optimizer=downpour stop.updates=480",
        "optimizer=downpour optimizer.server={name:adam,learning_rate:0.01} stop.updates=1200",
        "optimizer=softsync stop.updates=480",
        "optimizer=synchronous quorum.size=2 stop.updates=480",
        "optimizer=fedbuff clients.share=0.5 stop.updates=1200 local.learning_rate=0.02",
        "optimizer=easgd stop.updates=600 local.learning_rate=0.01",
        "optimizer=dpsgd",
        "optimizer=adpsgd stop.updates=480",
    ],
)
def test_methods_minimize_the_loss_over_all_samples_unless_shards_are_to_count_equally(table, method):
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
        threads("optimizer=easgd", ""),
        threads("optimizer=dpsgd", ""),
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
def test_unequal_shards_have_weights_in_every_method_that_combines_them_and_even_ones_have_none(name):
    budget = built(f"optimizer={name} clients.weighting=auto").budget
    weights = budget.shares if budget.window_weights is None else budget.window_weights
    if name in ("ensemble", "sandblaster", "sequential"):
        assert weights is None
    else:
        np.testing.assert_allclose(weights / weights.sum(), np.array(USERS) / sum(USERS), rtol=1e-5)
    even = build(validate(compose(f"launcher=sim model=logistic optimizer={name} clients.weighting=auto".split())))
    assert (even.budget.shares, even.budget.window_weights) == (None, None)


@pytest.mark.parametrize(
    ("method", "averaged"),
    [
        ("optimizer=downpour", [41]),
        ("optimizer=easgd", [41]),
        ("optimizer=synchronous quorum.size=2", [41, 30]),
        ("optimizer=dpsgd topology=ring", [41, 7, 12]),
        ("optimizer=dpsgd topology=complete", USERS),
        ("optimizer=dpsgd topology=complete optimizer.order=cta", [41]),
    ],
)
def test_the_largest_shards_that_are_averaged_have_a_mean_weight_of_one(method, averaged):
    np.testing.assert_allclose(built(method).budget.window_weights, np.array(USERS) / np.mean(averaged), rtol=1e-5)


def test_a_server_does_not_weight_windows_again():
    experiment = built("optimizer=synchronous quorum.size=3")
    one, other = trained(experiment), trained(experiment.with_budget(shares=np.full(12, 1 / 12, np.float32)))
    np.testing.assert_equal(one.center, other.center)


def test_sampled_clients_whose_steps_follow_their_samples_are_not_weighted_twice():
    assert built("optimizer=fedbuff clients.share=0.5 clients.epochs=1").budget.window_weights is None


@pytest.mark.parametrize("engine", ["launcher.width=4", "launcher.share_programs=true"])
def test_all_engines_weight_alike(table, engine):
    rows, task = table
    one, other = (distopt.run(f"launcher=sim {task} optimizer=agn {each}") for each in ("launcher.width=1", engine))
    assert (one.info["vectorized"], other.info["vectorized"]) == (False, True)
    np.testing.assert_allclose(one.predict(rows[["x"]]), other.predict(rows[["x"]]), atol=1e-5)


@pytest.mark.parametrize("method", ["fedasync", "aeasgd", "dpsgd"])
def test_a_shard_of_a_hundredfold_size_makes_no_stable_run_diverge(tmp_path, method):
    rng = np.random.default_rng(0)
    users = np.repeat(np.arange(100), [2000] * 2 + [20] * 98)
    x = rng.normal(size=len(users))
    rows = pd.DataFrame({"user": users, "x": x, "y": np.where(users < 2, x, -x)}).round(4)
    rows.to_csv(tmp_path / "users.csv", index=False)
    words = f"launcher=sim optimizer={method} optimizer.window=10 local.learning_rate=0.2 stop.updates=null steps=200"
    run = distopt.run(TASK, words, f"dataset.file={tmp_path / 'users.csv'}", output=tmp_path)
    assert measure_excess(run, rows) < 1.3


def test_a_robust_rule_counts_every_commit_once():
    assert built("optimizer=synchronous").budget.shares is not None
    assert built("optimizer=synchronous fold=median").budget.shares is None

"""Whole runs on sampled, unequal clients against the papers' equations in NumPy, with a state for each client."""

import math
from collections import defaultdict

import numpy as np
import pytest

from distopt.datasets.sampler import RoundSampler
from distopt.launchers import sim
from distopt.records import Watch
from distopt.training.worker.worker_programs import beginning
from distopt.trees import named
from tests.clients.tools import SIZES, built, trained, users
from tests.marks import slow, thorough

pytestmark = pytest.mark.vectorized

RATE, MOMENTUM, ALPHA = 0.1, 0.5, 0.2
COMMON = f"clients.share=0.34 clients.epochs=2 local.learning_rate={RATE} evaluate.clients=false"
METHODS = {
    "fedavg": "optimizer=fedavg",
    "scaffold": "optimizer=scaffold local=sgd clients.weighting=samples",
    "fednova": "optimizer=fednova local=sgd clients.weighting=samples",
    "momentum": f"optimizer=averaging local=momentum local.momentum={MOMENTUM}",
    "reset": f"optimizer=averaging local=momentum local.momentum={MOMENTUM} local.on_pull=reset",
    "easgd": f"optimizer=easgd local=sgd optimizer.rho=1 optimizer.elastic_learning_rate={ALPHA}",
}
ENGINES = {"single": "launcher.width=1", "batched": "launcher.width=4", "chained": ""}


def matrix(arrays):
    """Return kernel and bias as one array."""
    bias, kernel = sorted(arrays.values(), key=np.ndim)
    return np.vstack([kernel, bias]).astype(float)


def gradient(theta, rows):
    x, y = np.c_[users().train[0][rows], np.ones(len(rows))], users().train[1][rows]
    p = np.exp(x @ theta)
    return x.T @ (p / p.sum(axis=1, keepdims=True) - np.eye(3)[y]) / len(rows)


def expected(method, center, rounds):
    first, sampler, c = center, RoundSampler(4, seed=0), 0
    own, velocity, position = defaultdict(float), defaultdict(float), defaultdict(lambda: first)
    for number, cohort in enumerate(rounds):
        deltas, steps, change = [], np.array([2 * math.ceil(SIZES[k] / 4) for k in cohort]), 0
        for k, count in zip(cohort, steps, strict=True):
            theta, total = position[k] if method == "easgd" else center, 0
            velocity[k] *= method == "momentum"
            for rows in sampler.batches(np.flatnonzero(users().keys == 10 * k), k, number, count):
                g = gradient(theta, rows)
                total = total + g
                velocity[k] = MOMENTUM * velocity[k] + g
                direction = {"scaffold": g + c - own[k], "momentum": velocity[k], "reset": velocity[k]}.get(method, g)
                theta = theta - RATE * direction
            change, own[k] = change + SIZES[k] / sum(SIZES) * (total / count - own[k]), total / count
            position[k] = theta - ALPHA * (theta - center)
            deltas.append(theta - center)
        p = np.take(SIZES, cohort) / np.take(SIZES, cohort).sum()
        equal = np.full(len(p), 1 / len(p))
        weights = {"fedavg": p, "scaffold": p, "fednova": p @ steps * p / steps, "easgd": ALPHA * len(p) * equal}
        center, c = center + np.tensordot(weights.get(method, equal), deltas, axes=1), c + change
    return center


@pytest.mark.parametrize(
    ("method", "engine"),
    [
        ("fedavg", "batched"),
        ("scaffold", "single"),
        ("momentum", "batched"),
        thorough("scaffold", "chained"),
        thorough("momentum", "single"),
        thorough("fednova", "single"),
        thorough("easgd", "single"),
        slow("reset", "single"),
        slow("easgd", "batched"),
    ],
)
def test_a_run_follows_the_equations(method, engine, monkeypatch):
    monkeypatch.setattr(sim, "chained", lambda experiment: engine == "chained")
    experiment = built(f"{COMMON} {METHODS[method]} {ENGINES[engine]}")
    run = trained(experiment)
    assert run.vectorized == (engine != "single")
    rounds = [rows.astype(int).tolist() for _, rows in run.commits.groupby("update")["client"]]
    assert [len(set(cohort)) for cohort in rounds] == [4] * 9
    wanted = expected(method, matrix(named(beginning(experiment)[0])), rounds)
    np.testing.assert_allclose(matrix(run.center), wanted, atol=1e-5)
    assert set(run.commits["bytes_up"]) == set(run.commits["bytes_down"]) == {18 * 4 * (1 + (method == "scaffold"))}


@pytest.mark.thorough
def test_chains_of_rounds_give_what_single_windows_give(monkeypatch):
    words = f"{METHODS['scaffold']} clients.share=0.34 optimizer.window=3 evaluate.clients=false"
    single = trained(built(f"{words} launcher.width=1"))
    monkeypatch.setattr(sim, "chained", lambda experiment: True)
    chained = trained(built(words))
    assert chained.commits["client"].equals(single.commits["client"])
    np.testing.assert_allclose(matrix(chained.center), matrix(single.center), atol=1e-5)


@pytest.mark.thorough
def test_runs_that_train_together_keep_their_clients_apart():
    words = f"{METHODS['scaffold']} clients.share=0.34 optimizer.window=3 evaluate.clients=false"
    together = [built(f"{words} launcher.width=4 seed={seed} stop.updates={9 - 4 * seed}") for seed in (1, 0)]
    centers = {news.run: news.outcome.center for news in sim.launch(together, Watch(), lambda: False) if news.outcome}
    alone = trained(built(f"{words} launcher.width=1"))
    np.testing.assert_allclose(matrix(centers[1]), matrix(alone.center), atol=1e-5)


def test_a_failed_worker_returns_with_the_state_of_its_client():
    words = f"{COMMON} {METHODS['scaffold']} launcher.width=1"
    calm, failing = trained(built(words)), trained(built(f"{words} cluster.failures.mean_time_s=0.2"))
    assert failing.commits["time_s"].max() > calm.commits["time_s"].max()
    assert matrix(failing.center).tobytes() == matrix(calm.center).tobytes()


@pytest.mark.parametrize(("method", "engine"), [("scaffold", "single"), ("momentum", "batched")])
def test_a_checkpoint_holds_the_absent_clients(method, engine):
    experiment = built(f"{COMMON} {METHODS[method]} {ENGINES[engine]} checkpoint.every=3")
    whole = trained(experiment)
    resumed = trained(experiment._replace(start=whole.checkpoints[0]))
    assert resumed.commits.equals(whole.commits[whole.commits["update"] > 3].reset_index(drop=True))
    assert matrix(resumed.center).tobytes() == matrix(whole.center).tobytes()


@pytest.mark.thorough
def test_fedavg_on_equal_shards_is_averaging():
    words = "dataset.partition=iid workers=3 local=sgd launcher.width=1"
    fedavg, averaging = (trained(built(f"{words} optimizer={name}")) for name in ("fedavg", "averaging"))
    np.testing.assert_allclose(matrix(fedavg.center), matrix(averaging.center), atol=1e-5)

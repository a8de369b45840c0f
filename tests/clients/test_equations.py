"""Whole runs on sampled, unequal clients against the papers' equations in NumPy, with a state for each client."""

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt.launchers import sim
from distopt.launchers.inprocess import engine_plan
from distopt.records import Watch
from distopt.rules import Client, Commits
from distopt.training.pipeline.visits import Visit
from distopt.training.server.update import finish
from distopt.training.worker.worker_programs import draw_initial_values
from distopt.trees import named
from tests.clients.equations import COMMON, METHODS, expected, matrix
from tests.clients.tools import built, trained

pytestmark = [pytest.mark.slow, pytest.mark.vectorized]

ENGINES = {"single": "launcher.width=1", "batched": "launcher.width=4", "chained": ""}


@pytest.mark.parametrize(
    ("method", "engine"),
    [
        ("fedavg", "batched"),
        ("scaffold", "single"),
        ("momentum", "batched"),
        ("scaffold", "chained"),
        ("momentum", "single"),
        ("fednova", "single"),
        ("easgd", "single"),
        ("reset", "single"),
        ("easgd", "batched"),
    ],
)
def test_a_run_follows_the_equations(method, engine, monkeypatch):
    monkeypatch.setattr(engine_plan, "_gains_from_chains", lambda *_: engine == "chained")
    experiment = built(f"{COMMON} {METHODS[method]} {ENGINES[engine]}")
    run = trained(experiment)
    assert run.vectorized == (engine != "single")
    rounds = [rows.astype(int).tolist() for _, rows in run.commits.groupby("update")["client"]]
    assert [len(set(cohort)) for cohort in rounds] == [4] * 9
    wanted = expected(method, matrix(named(draw_initial_values(experiment)[0])), rounds)
    np.testing.assert_allclose(matrix(run.center), wanted, atol=1e-5)
    assert set(run.commits["bytes_up"]) == set(run.commits["bytes_down"]) == {18 * 4 * (1 + (method == "scaffold"))}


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


def test_fedavg_on_equal_shards_is_averaging():
    words = "dataset.partition=iid workers=3 local=sgd launcher.width=1"
    fedavg, averaging = (trained(built(f"{words} optimizer={name}")) for name in ("fedavg", "averaging"))
    np.testing.assert_allclose(matrix(fedavg.center), matrix(averaging.center), atol=1e-5)


def test_an_empty_place_in_the_last_buffer_is_no_commit_of_the_first_client():
    words = "optimizer=ca2fl optimizer.buffer=2 local=sgd clients.share=0.34 clients.weighting=equal"
    rules, center, one = built(words).method.optimizer, jnp.zeros(1), jnp.ones(1, jnp.int32)
    visit = Visit(jnp.ones((1, 1)), Client(0 * one, jnp.ones(1), one), None)
    first = rules.server.update(Commits(0 * one, 0 * one, visit, None, one), rules.server.init(center, 2), center)
    last, _ = finish(rules, first.center, first.state, jax.tree.map(lambda leaf: leaf[0], visit), 1, 1)
    assert last == 0.5, "the commit 1 of client 0, in a buffer of two"

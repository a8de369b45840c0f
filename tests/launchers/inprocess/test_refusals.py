"""The vectorized engines refuse the commits that a real server refuses, and go on as it does."""

import jax
import jax.numpy as jnp
import numpy as np
import pandas as pd
import pytest

from distopt.config import compose, validate
from distopt.launchers import sim
from distopt.launchers.inprocess import engine_plan
from distopt.launchers.saved_state import EngineKind
from distopt.records import Watch
from distopt.training.building import build

pytestmark = [pytest.mark.slow, pytest.mark.vectorized]

RUN = "launcher=sim model=logistic workers=4 batch_size=8 steps=40 optimizer.window=2 evaluate.every=3 local=momentum"
ENGINES = {"null": EngineKind.CHAINED, "4": EngineKind.BATCHED, "1": EngineKind.SINGLE}


@pytest.fixture(autouse=True)
def _chain_short_runs(monkeypatch):
    monkeypatch.setattr(engine_plan, "MANY", 1)


def build_spoiled(settings, width):
    """Return an experiment in whose training data every 60th sample is NaN."""
    words = [*RUN.split(), "on_bad_commit=restart", *settings, f"launcher.width={width}"]
    experiment = build(validate(compose(words)))
    data = experiment.problem.dataset
    features = np.array(data.train[0])
    features[::60] = np.nan
    experiment = experiment.with_problem(dataset=data._replace(train=(features, *data.train[1:])))
    assert engine_plan.plan_engine([experiment]).kind is ENGINES[width]
    return experiment


def train(*experiments):
    """Return the commits, the validation losses, the center and the checkpoints of the last run."""
    commits, losses, checkpoints = [], [], []
    for news in sim.launch(experiments, Watch(), lambda: False):
        if news.run == len(experiments) - 1:
            commits += news.commits
            losses += [row["loss"] for row in news.evals if row["split"] == "validation"]
            if held := news.checkpoint:
                checkpoints.append(held._replace(arrays={name: array.copy() for name, array in held.arrays.items()}))
            outcome = news.outcome
    return pd.DataFrame(commits), losses, outcome.center, checkpoints


def assert_alike(found, expected):
    pd.testing.assert_frame_equal(found[0], expected[0], check_like=True, check_dtype=False, rtol=1e-3, atol=1e-5)
    np.testing.assert_allclose(found[1], expected[1], rtol=1e-4)
    for name, array in expected[2].items():
        np.testing.assert_allclose(found[2][name], array, atol=1e-4)


def test_an_update_that_would_spoil_the_center_is_refused_whole():
    def spoil_updates(experiment):
        rules = experiment.method.optimizer

        def update(commits, state, center):
            sound = rules.server.update(commits, state, center)
            is_spoiled = jnp.any(commits.worker == 2)
            return sound._replace(center=jax.tree.map(lambda leaf: jnp.where(is_spoiled, jnp.inf, leaf), sound.center))

        return experiment.with_method(optimizer=rules._replace(server=rules.server._replace(update=update)))

    expected, found = (train(spoil_updates(build_spoiled(["optimizer=downpour"], each))) for each in ("1", "null"))
    assert expected[0].query("worker == 2")["refused"].all()
    assert_alike(found, expected)


def test_a_rollback_spares_the_other_runs_of_a_pool():
    first, second = (build_spoiled(["optimizer=adag", f"seed={seed}"], "4") for seed in (0, 1))
    assert_alike(train(first, second), train(build_spoiled(["optimizer=adag", "seed=1"], "1")))

"""One brief outage hardly changes the result of any optimizer."""

import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers import sim
from distopt.launchers.inprocess.one_by_one import Single
from distopt.schema.choices import descriptions
from distopt.training.building import build
from tests.absences.tools import CONTINUE, ENGINES, ROUNDS, write_trace
from tests.clients.tools import trained

pytestmark = [pytest.mark.slow, pytest.mark.vectorized]

TOLERANCE = 0.01  # of the norm of the final parameters and model state
NEAR_END = 0.9  # share of the run after which the outage begins; a convex run forgets an earlier one
MODEL = """
import flax.linen as nn, jax.numpy as jnp, numpy as np
def data():
    rows = [(x, 3 * x.sum()) for x in np.random.default_rng(0).standard_normal((320, 2), "f")]
    return rows[:256], rows[256:]
class Net(nn.Module):
    @nn.compact
    def __call__(self, x, train):
        gain = self.variable("learnt", "gain", jnp.zeros, ())
        if train:
            gain.value += 0.06 * (1 - gain.value)
        return nn.Dense(1, use_bias=False)(gain.value * x)[:, 0]
def loss(model, batch, train):
    return ((model(batch[0], train) - batch[1]) ** 2).mean()
"""
TASK = (
    "launcher=sim launcher.width=1 workers=4 batch_size=16 optimizer.window=3 local=momentum local.learning_rate=0.006 "
    "epochs=null steps=90 evaluate.every=10000 cluster.step.seconds=0.01 cluster.failures.detection_s=0.01"
)
ANNEALED = "schedule=cosine schedule.warmup=0 schedule.final=0.1"
#: optimizers that deviate by more, each with its bound and the reason
EXCEPTIONS = {
    "eamsgd": (0.03, "a crash loses its replica and its own momentum"),
    "gem": (0.02, "a crash loses the momentum by which it scales its commits"),
}
#: settings without which a run is still far from the minimum at its end
STABILIZING = {
    "diloco": "optimizer.momentum=0.5",  # outer and inner momentum together oscillate, and amplify any difference
    "synchronous": "optimizer.window=1",  # of only 30 updates, the one that makes up for missed steps adds 2 %
}
#: one optimizer of each family with a server; in gossip rounds a worker has always kept its state
FAMILIES = ["averaging", "downpour", "ensemble"]


@pytest.fixture(scope="module")
def task(tmp_path_factory):
    """Return the overrides of a regression whose model has a state."""
    pytest.importorskip("flax")
    path = tmp_path_factory.mktemp("outage") / "gained.py"
    path.write_text(MODEL)
    return f"{TASK} model={path}:Net model.loss={path}:loss dataset={path}:data"


def build_checked(overrides):
    by_key = {override.partition("=")[0]: override for override in overrides.split()}
    experiment = build(validate(compose(list(by_key.values()))))
    sim.check(experiment)
    return experiment


def add_if_accepted(overrides, *additions):
    """Return overrides with each of the additions that the optimizer accepts."""
    for addition in additions:
        try:
            build_checked(f"{overrides} {addition}")
        except ConfigError:
            continue
        overrides += f" {addition}"
    return overrides


def flatten(center):
    return np.concatenate([array.ravel() for array in center.values()])


def measure_deviation(folder, task, name, overrides=""):
    """Return how far a crash, or a missed round where that is possible, moves the result relative to its size."""
    overrides = f"{task} optimizer={name} {STABILIZING.get(name, '')} {overrides}"
    overrides = add_if_accepted(overrides, "budget=shared", ANNEALED)
    plain = trained(build_checked(overrides))
    start_s = NEAR_END * plain.commits["time_s"].max()
    start_round = int(NEAR_END * len(plain.commits) / plain.commits["worker"].nunique())
    crash = add_if_accepted(f"{overrides} {write_trace(folder, f'0,{start_s},{start_s + 0.05}')}", CONTINUE)
    missed_round = add_if_accepted(overrides, write_trace(folder, f"0,{start_round},{start_round + 1}", ROUNDS))
    can_miss_rounds = missed_round != overrides and plain.commits["worker"].nunique() > 1
    deviations = []
    for outage in [crash, missed_round] if can_miss_rounds else [crash]:
        disturbed = trained(build_checked(outage))
        assert not disturbed.commits[["time_s", "worker"]].equals(plain.commits[["time_s", "worker"]])
        deviations.append(np.linalg.norm(flatten(disturbed.center) - flatten(plain.center)))
    return max(deviations) / np.linalg.norm(flatten(plain.center))


def find_bound(name):
    return EXCEPTIONS[name][0] if name in EXCEPTIONS else TOLERANCE


@pytest.mark.parametrize("name", descriptions("optimizer"))
def test_one_brief_outage_hardly_changes_the_result(tmp_path, task, name):
    assert measure_deviation(tmp_path, task, name) < find_bound(name)


@pytest.mark.parametrize("name", ["averaging", "downpour"])
def test_nor_does_it_in_a_vectorized_simulation(tmp_path, task, name):
    assert measure_deviation(tmp_path, task, name, ENGINES["batched"]) < find_bound(name)


@pytest.mark.parametrize("name", FAMILIES)
def test_the_law_fails_if_a_worker_returns_with_its_initial_state(tmp_path, monkeypatch, task, name):
    restart = Single._restart

    def start_over(engine, worker, cause):
        return restart(engine, worker, cause)._replace(params=engine._replica.start().params)

    monkeypatch.setattr(Single, "_restart", start_over)
    assert measure_deviation(tmp_path, task, name) > find_bound(name)

"""Six rounds of unequal, sampled clients give what Flower's strategies gave; `scripts/flower.py` has stored that."""

import json
from pathlib import Path

import jax.numpy as jnp
import numpy as np
import pytest

from distopt.rules import Client, Window
from distopt.training.server.update import compile_fold
from scripts import flower
from tests.clients.tools import SIZES, built

pytestmark = pytest.mark.slow

STORED = json.loads((Path(__file__).parents[1] / "data" / "flower.json").read_text())
ADAPTIVE = "optimizer.server.learning_rate=0.1 optimizer.server.initial_accumulator_value=0"
WEIGHTED = "local=sgd clients.weighting=samples"
OURS = {
    "FedAvg": "optimizer=fedavg",
    "FedProx": f"optimizer=fedprox {WEIGHTED}",
    "FedAvgM": f"optimizer=slowmo optimizer.learning_rate=0.8 optimizer.momentum=0.5 {WEIGHTED}",
    "FedAdam": f"optimizer=fedadam {ADAPTIVE} optimizer.server.bias_correction=flower",
    "FedYogi": f"optimizer=fedyogi {ADAPTIVE}",
    "FedAdagrad": f"optimizer=fedadagrad {ADAPTIVE}",
}
FEDOPT = f"optimizer=fedopt {WEIGHTED} {ADAPTIVE} optimizer.server.bias_correction=flower"


def centers(words):
    assert SIZES == flower.SIZES
    experiment = built(f"{words} clients.share=0.34")
    rules, center, found = experiment.method.optimizer, jnp.asarray(flower.START), []
    state, fold, ones = rules.server.init(center, 4), compile_fold(rules), np.ones(4, np.int32)
    for cohort in flower.ROUNDS:
        clients = [Client(np.int32(k), experiment.budget.shares[k], np.int32(0)) for k in cohort]
        windows = [Window(center, flower.trained(center, each.number), 1, client=each) for each in clients]
        messages = [rules.worker.commit(window, ())[0] for window in windows]
        center, state, *_ = fold(center, state, messages, np.arange(4), 0 * ones, ones, None).update
        found.append(center)
    return np.array(found)


@pytest.mark.parametrize("strategy", flower.STRATEGIES)
def test_every_round_is_flowers(strategy):
    np.testing.assert_allclose(centers(OURS[strategy]), STORED[strategy], rtol=0, atol=1e-5)


def test_fedopt_has_the_bits_of_fedadam() -> None:
    np.testing.assert_array_equal(centers(FEDOPT), centers(OURS["FedAdam"]))


def test_equal_weights_are_not():
    assert np.abs(centers("optimizer=fedavg clients.weighting=equal") - STORED["FedAvg"]).max() > 0.1

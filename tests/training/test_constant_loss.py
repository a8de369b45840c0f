"""The loss of the best constant prediction, against scikit-learn and SciPy."""

import numpy as np
import pytest
from scipy.stats import entropy
from sklearn.metrics import log_loss

import distopt
from distopt.datasets.constant import SCORERS, read_targets

RANDOM = np.random.default_rng(0)
CLASSES = RANDOM.choice(3, 5000, p=[0.8, 0.15, 0.05])
LABELS = (RANDOM.random((5000, 3)) < [0.1, 0.5, 0.7]).astype(np.int8)
NUMBERS = RANDOM.normal(3, 2, 5000)
BLOCKS = np.c_[np.full(1000, 2), CLASSES.reshape(1000, 5)]


@pytest.mark.parametrize(
    ("kind", "samples", "expected"),
    [
        ("classes", (None, CLASSES), entropy(np.bincount(CLASSES))),
        ("tokens", (BLOCKS,), entropy(np.bincount(CLASSES))),
        ("labels", (None, LABELS), sum(log_loss(column, np.full(5000, column.mean())) for column in LABELS.T)),
        ("numbers", (None, NUMBERS), NUMBERS.var() / 2),
        ("ratings", (CLASSES, CLASSES, NUMBERS), NUMBERS.var() / 2),
    ],
    ids=["classes", "tokens", "labels", "numbers", "ratings"],
)
def test_each_kind(kind, samples, expected):
    targets = read_targets(samples, kind, slice(None))
    assert SCORERS[kind](targets, targets, 3)["loss"] == pytest.approx(expected, rel=1e-4)


@pytest.mark.slow
def test_a_model_of_useless_features_ends_at_the_recorded_loss_of_the_evaluated_samples(tmp_path):
    np.savez(tmp_path / "data.npz", train_x=np.zeros((5000, 2), np.float32), train_y=CLASSES)
    overrides = "launcher=sim model=logistic optimizer=averaging local=sgd local.learning_rate=0.2 steps=400"
    run = distopt.run(overrides, {"dataset.file": tmp_path / "data.npz", "evaluate.samples": 50}, output=tmp_path)
    assert run.info["constant_loss"] == pytest.approx(run.summary["train_loss_final"], rel=0.02)
    assert run.info["constant_loss"] != pytest.approx(entropy(np.bincount(CLASSES)), rel=0.04)

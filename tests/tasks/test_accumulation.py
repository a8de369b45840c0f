"""Gradient accumulation, and evaluations that are bounded in memory and in their share of a run."""

import jax
import numpy as np
import pytest

from distopt import models
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.tasks import tokens
from distopt.tasks.accumulation import value_and_grad
from distopt.training.building import build
from distopt.training.plan.flops import step_bytes

SMALL = ["launcher=sim", "workers=2", "steps=4", "batch_size=8", "evaluate.points=1", "local=sgd"]
GPT = {"name": "gpt", "width": 8, "layers": 1, "heads": 1}


def _weighted_text():
    weights = np.arange(4 * 6).reshape(4, 6) > 8  # the first micro-batch has fewer predictions that count
    return models.build(GPT, (6,), 11, "tokens"), (np.arange(28).reshape(4, 7) % 11, weights)


def _penalized():
    task = models.build({"name": "logistic", "l2": 0.5}, (3,), 2)
    return task, (np.arange(12, dtype=np.float32).reshape(4, 3) / 9, np.array([0, 1, 1, 0]))


@pytest.mark.slow
@pytest.mark.parametrize("case", [_weighted_text, _penalized])
def test_micro_batches_give_the_loss_the_sums_and_the_gradient_of_the_batch(case):
    (task, batch), key = case(), jax.random.key(0)
    params, state = jax.tree.map(lambda leaf: leaf + 0.1, task.init(key))
    whole, parts = (jax.jit(value_and_grad(task, micro))(params, state, batch, key) for micro in (None, 2))
    jax.tree.map(lambda a, b: np.testing.assert_allclose(a, b, rtol=1e-4, atol=1e-6), whole, parts)


def built(*words):
    return build(validate(compose([*SMALL, *words])))


@pytest.mark.slow
def test_a_step_holds_the_activations_of_one_micro_batch():
    words = "model=gpt", "model.layers=1", "dataset=pydoc", "batch_size=32"
    assert step_bytes(built(*words, "micro_batch_size=2")) < step_bytes(built(*words)) / 5


def test_micro_batches_must_make_up_the_batch():
    with pytest.raises(ConfigError, match="micro_batch_size=3: must divide batch_size=8"):
        built("micro_batch_size=3")


def test_a_large_vocabulary_is_evaluated_in_fewer_blocks():
    small, large = (models.build(GPT, (64,), vocabulary, "tokens").at_once for vocabulary in (256, 50_257))
    assert small * 64 == tokens.AT_ONCE
    assert large * 64 * 50_257 <= tokens.NUMBERS < (large + 1) * 64 * 50_257

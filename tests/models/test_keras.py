"""The model and the Adam with which dist-keras trained."""

import jax
import jax.numpy as jnp
import numpy as np
import pytest

from distopt import models
from distopt.errors import ConfigError
from distopt.optimizers import local

KERAS = {"name": "mlp_keras", "hidden": [300]}


@pytest.mark.slow
def test_weights_are_glorot_uniform():
    params, _ = models.build(KERAS, (100,), 10).init(jax.random.key(0))
    weights, limit = params["Dense_0"]["kernel"], np.sqrt(6 / (100 + 300))
    assert float(jnp.abs(weights).max()) == pytest.approx(limit, rel=1e-3)
    assert float(weights.std()) == pytest.approx(limit / np.sqrt(3), rel=0.02)


@pytest.mark.slow
def test_without_the_defaults_of_keras_it_is_the_plain_perceptron():
    tasks = [models.build(s, (4,), 3) for s in (KERAS | {"init": "lecun", "clip": None}, KERAS | {"name": "mlp"})]
    one, other = (jax.tree.leaves(task.init(jax.random.key(0))) for task in tasks)
    assert all(np.array_equal(a, b) for a, b in zip(one, other, strict=True))


@pytest.mark.slow
def test_samples_outside_the_clipping_range_have_no_gradient():
    task, batch = models.build(KERAS, (4,), 2), (None, jnp.zeros(2, jnp.int32))
    loss, gradient = jax.value_and_grad(lambda z: task.measure(z, batch)["loss"][0])(jnp.array([[0.0, 20], [0, 0]]))
    assert loss == pytest.approx(-np.log(1e-7) + np.log(2))
    assert gradient.tolist() == [[0, 0], [-0.5, 0.5]]


@pytest.mark.parametrize("wrong", [{"init": "he"}, {"clip": 0.5}, {"clip": 0}, {"hidden": [0]}])
def test_wrong_settings_are_named(wrong):
    with pytest.raises(ConfigError, match=f"model.{next(iter(wrong))}"):
        models.build(KERAS | wrong, (4,), 2)


@pytest.mark.slow
def test_adam_adds_eps_before_the_bias_correction():
    tx = local.build({"name": "keras_adam", "learning_rate": 0.1, "b1": 0.9, "b2": 0.999, "eps": 1e-3})
    state, m, v = tx.init(jnp.zeros(1)), 0.0, 0.0
    for t, g in enumerate([0.02, -0.01, 0.03], 1):
        step, state = tx.update(jnp.full(1, g), state)
        m, v = 0.9 * m + 0.1 * g, 0.999 * v + 0.001 * g**2
        assert step[0] == pytest.approx(-0.1 * np.sqrt(1 - 0.999**t) / (1 - 0.9**t) * m / (np.sqrt(v) + 1e-3), rel=1e-3)

"""Settings that promise the form of another library or of a paper, against those equations in NumPy."""

import jax.numpy as jnp
import numpy as np
import pytest

import distopt
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.optimizers import local
from distopt.optimizers.fedopt import adaptive
from distopt.training.building import build
from distopt.training.checks.warnings import warnings_of

DELTAS = np.random.default_rng(0).normal(size=(5, 3)) * [1.0, 1e-2, 1e-5]


def steps(tx):
    state = tx.init(jnp.zeros(3))
    for delta in DELTAS:
        step, state = tx.update(jnp.asarray(delta), state, jnp.zeros(3))
        yield delta, np.asarray(step)


@pytest.mark.parametrize(("correction", "first"), [("flower", 2), ("adam", 1)])
def test_fedadam_corrects_its_bias(correction, first):
    settings = {"learning_rate": 0.1, "b1": 0.9, "b2": 0.99, "eps": 1e-3, "initial_accumulator_value": 0}
    m = v = 0
    for t, (delta, step) in enumerate(steps(adaptive(name="adam", bias_correction=correction, **settings)), first):
        m, v = 0.9 * m + 0.1 * delta, 0.99 * v + 0.01 * delta**2
        np.testing.assert_allclose(step, 0.1 * (1 - 0.99**t) ** 0.5 / (1 - 0.9**t) * m / (v**0.5 + 1e-3), rtol=1e-4)


def test_flowers_fedadagrad_has_no_momentum():
    v = 0
    for delta, step in steps(
        adaptive(name="adagrad", learning_rate=0.1, b1=0, b2=0, eps=1e-3, initial_accumulator_value=0)
    ):
        v += delta**2
        np.testing.assert_allclose(step, 0.1 * delta / (v**0.5 + 1e-3), rtol=1e-5)


@pytest.mark.parametrize("inside", [True, False])
def test_rmsprop_has_its_eps_where_optax_or_pytorch_has_it(inside):
    v = 0
    for g, step in steps(local.build(validate(compose(["local=rmsprop", f"local.eps_in_sqrt={inside}"]))["local"])):
        v = 0.9 * v + 0.1 * g**2
        np.testing.assert_allclose(step, -1e-3 * g / ((v + 1e-8) ** 0.5 if inside else v**0.5 + 1e-8), rtol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize("overlap", [1, 2, 4])
def test_overlap_sgp_trains_at_the_nominal_learning_rate(tmp_path, overlap):
    words = "launcher=sim model=quadratic dataset=none local=sgd local.learning_rate=0.001 steps=200 evaluate.every=100"
    x = distopt.run(f"{words} optimizer=sgp optimizer.overlap={overlap} output={tmp_path}").evals["x0"]
    assert np.log(x[1] / x[2]) / 100 == pytest.approx(0.001, rel=0.02)


@pytest.mark.slow
@pytest.mark.parametrize(("topology", "warned"), [("one_peer", False), ("complete", True)])
def test_overlap_that_drains_the_push_sum_weights_is_warned_of(topology, warned):
    made = build(validate(compose(["optimizer=sgp", "optimizer.overlap=4", f"topology={topology}"])))
    assert ("push-sum weights" in " ".join(warnings_of(made))) == warned


def test_scaffold_has_a_barrier_and_is_refused_a_quorum_for_its_control_variates():
    with pytest.raises(ConfigError, match="control variates"):
        validate(compose(["optimizer=scaffold", "quorum.size=2"]))

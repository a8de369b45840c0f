"""One output for two classes gets binary cross-entropy, unless the module can be trained in an earlier way."""

import equinox as eqx
import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import pytest
from flax import nnx

from distopt import models
from distopt.adapters.plain import plain_task
from distopt.adapters.settings import Adapter
from distopt.errors import ConfigError
from distopt.tasks.fields import Example, Structure

X = np.random.default_rng(0).standard_normal((8, 5), np.float32)
Y = np.array([0, 1, 1, 0, 1, 1, 1, 0], np.int32)
ENDS = {
    "logit": lambda z: z,
    "sigmoid": nn.sigmoid,
    "squeezed": lambda z: nn.sigmoid(z).squeeze(-1),
    "hidden": lambda z: 1 / (1 + jnp.exp(-z)),
    "softmax": nn.softmax,
}


class Linen(nn.Module):
    end: str

    @nn.compact
    def __call__(self, x):
        return ENDS[self.end](nn.Dense(1, use_bias=False)(x))


def of_nnx(end, rngs):
    return nnx.Sequential(nnx.Linear(5, 1, use_bias=False, rngs=rngs), ENDS[end])


def of_equinox(end, key):
    return eqx.nn.Sequential([eqx.nn.Linear(5, 1, use_bias=False, key=key), eqx.nn.Lambda(ENDS[end])])


def factory(shape, classes, end):
    return plain_task(lambda key: jax.random.normal(key, (5, 1)), lambda w, x: ENDS[end](x @ w), shape)


STORED = Adapter(keep_defaults=False)


class Sized(nn.Module):
    num_classes: int = 1

    @nn.compact
    def __call__(self, x):
        return nn.Dense(self.num_classes)(x)


class Hinge(nn.Module):
    @nn.compact
    def __call__(self, x, y=None):
        z = nn.Dense(1)(x)
        return z if y is None else nn.relu(1 - (2 * y - 1) * z[:, 0]).mean()


class Convolved(nn.Module):
    @nn.compact
    def __call__(self, x):
        return nn.Conv(1, (3, 3))(x).mean((1, 2))


def build(name, shape=(5,), classes=2, example=None, outputs="auto", **settings):
    settings = {"name": f"{__name__}:{name}", **settings}
    return models.build(settings, shape, classes, adapter=Adapter(outputs=outputs), example=example)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "end", "outputs"),
    [
        *[(name, "sigmoid", "auto") for name in ("Linen", "of_nnx", "of_equinox", "factory")],
        ("Linen", "logit", "auto"),
        ("factory", "squeezed", "auto"),
        ("Linen", "hidden", "probabilities"),
    ],
)
def test_loss_gradient_and_accuracy_are_those_of_logistic_regression(name, end, outputs):
    task = build(name, end=end, outputs=outputs)
    params, state = task.init(jax.random.key(0))
    differentiate = jax.jit(jax.value_and_grad(task.loss, has_aux=True))
    (loss, (_, sums)), gradient = differentiate(params, state, (X, Y), jax.random.key(0))

    (weights,) = jax.tree.leaves(params)
    p = 1 / (1 + np.exp(-X @ np.ravel(weights)))
    assert loss == pytest.approx(-np.mean(np.log(np.where(Y == 1, p, 1 - p))), rel=1e-5)
    np.testing.assert_allclose(np.ravel(*jax.tree.leaves(gradient)), X.T @ (p - Y) / len(Y), atol=1e-5)
    assert sums["accuracy"][0] == np.sum((p > 0.5) == Y)
    assert dict(task.notes)["loss"] == "binary cross-entropy"


def test_one_output_is_refused_for_three_classes_and_after_a_softmax():
    with pytest.raises(ConfigError, match="does not map samples to 3 outputs each"):
        build("Linen", classes=3, end="logit")
    with pytest.raises(ConfigError, match="its one output ends in a softmax; use a sigmoid"):
        build("Linen", end="softmax")


@pytest.mark.slow
def test_a_default_of_one_output_stays_and_a_modules_own_loss_comes_first():
    usual = Structure.usual((5,), 2, "classes")
    for example in (Example.of(usual._replace(unchanged=True), (X, Y)), Example.of(usual, (X, Y))):
        assert build("Sized", example=example).initial[0]["Dense_0"]["kernel"].shape == (5, 1)
        stored = models.build({"name": f"{__name__}:Sized"}, (5,), 2, adapter=STORED, example=example)
        assert stored.initial[0]["Dense_0"]["kernel"].shape == (5, 2)
    assert dict(build("Hinge", example=Example.of(usual, (X, Y))).notes)["loss"] == "model(batch[0], batch[1])"
    assert dict(build("Sized", num_classes=1).notes)["loss"] == "binary cross-entropy"


@pytest.mark.slow
def test_a_convolution_with_one_output_gets_the_channels_as_channels():
    task = build("Convolved", shape=(3, 8, 8))
    assert task.initial[0]["Conv_0"]["kernel"].shape == (3, 3, 3, 1)
    assert not task.warnings


def test_labels_of_zero_and_one_as_floats_get_the_setting_that_makes_them_classes():
    structure = Structure.usual((5,), 1, "numbers")._replace(unchanged=True)
    for targets, kind in ((Y, "classes"), (X[:, 0], "numbers")):
        example = Example.of(structure, (X, targets))
        with pytest.raises(ConfigError, match=f"set dataset.kind={kind}$"):
            models.build({"name": f"{__name__}:Sized"}, (5,), 1, "arrays", example=example)

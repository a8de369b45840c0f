"""The forms of a GPU have the values and gradients of those of a CPU."""

import jax
import numpy as np
import pytest
from scipy import special

from distopt.pytorch import aten
from distopt.tasks import fusion, tokens
from tests.gpu.pretend import pretend_gpu

pytestmark = pytest.mark.slow

generator = np.random.default_rng(0)


@pytest.fixture(autouse=True)
def on_gpu(monkeypatch):
    pretend_gpu(monkeypatch)


def test_the_loss_of_tokens_is_the_weighted_cross_entropy():
    logits, weights = generator.normal(0, 3, (2, 4, 7)).astype("f"), generator.random((2, 4), "f")
    logits[0, 0, 6] = -np.inf
    blocks = generator.integers(6, size=(2, 5), dtype=np.uint8)
    loss, gradient = jax.value_and_grad(lambda at: tokens.measure(at, (blocks, weights))["loss"][0])(logits)
    is_label, chances = np.eye(7, dtype=bool)[blocks[:, 1:]], special.softmax(logits, -1)
    assert loss == pytest.approx(-np.sum(weights.ravel() * np.log(chances[is_label])), rel=1e-5)
    np.testing.assert_allclose(gradient, weights[..., None] * (chances - is_label), atol=1e-6)


@pytest.mark.parametrize(("dim", "shape"), [(1, (2, 1, 4)), (-1, (2, 3, 1)), (0, (1, 3, 4)), (1, (1, 1, 4))])
def test_a_gather_has_the_gradient_of_its_places(dim, shape):
    x, index = generator.random((2, 3, 4), "f"), generator.integers(2, size=shape)
    places = list(np.indices(shape))
    places[dim] = index
    picked, pull_back = jax.vjp(lambda x: aten.OPERATORS["gather"](x, dim, index), x)
    expected = np.zeros_like(x)
    expected[tuple(places)] = picked
    assert np.array_equal(picked, x[tuple(places)])
    assert np.array_equal(pull_back(picked)[0], expected)


def test_an_activation_has_its_derivative():
    x = generator.normal(size=9).astype("f")
    values, pull_back = jax.vjp(lambda x: fusion.activate(jax.numpy.sin, x), x)
    np.testing.assert_allclose([values, pull_back(x)[0]], [np.sin(x), x * np.cos(x)], atol=1e-6)

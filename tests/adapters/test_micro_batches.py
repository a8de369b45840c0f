"""Micro-batches of a user's loss give the gradient of the whole batch, or the run is refused."""

import re

import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import optax
import pytest

from distopt.config import compose, validate
from distopt.datasets.examples import draw_rows
from distopt.tasks.accumulation import value_and_grad
from distopt.training.building import build
from distopt.training.checks import micro_batches
from tests.models.faults import list_faults

pytestmark = pytest.mark.slow

SIZE = 6000
X = np.random.default_rng(0).standard_normal((SIZE, 3), np.float32)
Y = np.arange(SIZE) % 12
Y[Y == 11] = 0
UNDRAWN = np.setdiff1d(np.arange(100, 900), draw_rows(SIZE, micro_batches.VERIFIED))
Y[UNDRAWN[:9]] = [*range(12, 19), 11, 11]  # seven classes are rarer than 11, and fill the probe's eight samples


class Dense(nn.Module):
    is_zero: bool = False

    @nn.compact
    def __call__(self, x):
        return nn.Dense(19, kernel_init=nn.initializers.zeros if self.is_zero else nn.initializers.normal(1))(x)


def samples():
    return list(zip(X, Y.tolist(), strict=True)), [(X[0], 0)]


def compute_losses(model, batch):
    return optax.softmax_cross_entropy_with_integer_labels(model(batch[0]), batch[1])


def mean(model, batch):
    return compute_losses(model, batch).mean()


def summed(model, batch):
    return compute_losses(model, batch).sum()


def by_class(model, batch):
    return jnp.average(compute_losses(model, batch), weights=1 + 9 * (batch[1] == 7))


def by_rare_class(model, batch):
    return jnp.average(compute_losses(model, batch), weights=1 + 9 * (batch[1] == 11))


def by_feature(model, batch):
    return jnp.average(compute_losses(model, batch), weights=1 + 9 * (batch[0][:, 0] > 2.2))


def with_weight(model, batch):
    return {"loss": by_class(model, batch), "weight": (1 + 9 * (batch[1] == 7)).sum()}


def noisy(model, batch, key):
    return mean(model, (batch[0] + jax.random.normal(key, batch[0].shape), batch[1]))


def balanced(model, batch, train):
    shares = nn.softmax(model(batch[0])).mean(0)
    return mean(model, batch) + train * (shares * jnp.log(shares)).sum()


def noisy_by_class(model, batch, key):
    return by_class(model, (batch[0] + jax.random.normal(key, batch[0].shape), batch[1]))


def noisy_balanced(model, batch, key, train):
    return balanced(model, (batch[0] + train * jax.random.normal(key, batch[0].shape), batch[1]), train)


def masked(model, batch, key):
    mask = jax.random.bernoulli(key, 0.5, batch[1].shape)
    return (compute_losses(model, batch) * mask).sum() / jnp.maximum(1, mask.sum())


def contrastive(model, batch):
    z = model(batch[0])
    return -jnp.diagonal(nn.log_softmax(z @ z.T / 20)).mean()


class Normalized(nn.Module):
    @nn.compact
    def __call__(self, x, train):
        return nn.Dense(19)(nn.BatchNorm(not train)(x))


def of_normalized(model, batch, train):
    return optax.softmax_cross_entropy_with_integer_labels(model(batch[0], train), batch[1]).mean()


class Counting(nn.Module):
    """Has learnt state."""

    @nn.compact
    def __call__(self, x):
        seen = self.variable("counts", "seen", lambda: 0.0)
        if self.is_mutable_collection("counts") and not self.is_initializing():
            seen.value += 1
        return nn.Dense(19, kernel_init=nn.initializers.normal(1))(x) / (1 + seen.value / 1000)


def ask(loss, more="micro_batch_size=2"):
    code = f"model={__name__}:Dense model.loss={__name__}:{loss} dataset={__name__}:samples"
    return f"launcher=sim batch_size=16 {code} {more}"


@pytest.mark.parametrize("loss", ["mean", "summed", "with_weight", "by_class", "by_rare_class", "by_feature"])
def test_a_run_is_refused_exactly_if_micro_batches_change_the_gradient(loss):
    task = build(validate(compose(ask(loss)))).problem.model
    assert task.reduction.separable, "eight samples must not show it"
    given = *task.init(jax.random.key(0)), (X[:1000], Y[:1000]), jax.random.key(0)
    whole, split = (jax.tree.leaves(jax.jit(value_and_grad(task, micro))(*given)[1]) for micro in (None, 2))
    differs = not np.allclose(whole[0], split[0], rtol=1e-3, atol=1e-5)
    assert differs == loss.startswith("by_")
    assert ["micro_batch_size=2 changes" in each for each in list_faults(ask(loss))] == [True] * differs


@pytest.mark.parametrize(
    ("loss", "more", "is_refused"),
    [
        ("by_class", "micro_batch_size=1", True),
        ("by_class", "micro_batch_size=8 model.is_zero=true", True),
        ("by_class", "micro_batch_size=2 model.precision=bf16", True),
        ("mean", "micro_batch_size=2 model.precision=bf16", False),
        ("noisy", "micro_batch_size=2", False),
        ("by_class", "micro_batch_size=16", False),
        ("by_class", "", False),
        ("balanced", "micro_batch_size=4", True),
        ("noisy_by_class", "micro_batch_size=4", True),
        ("noisy_balanced", "micro_batch_size=4", True),
        ("balanced", f"micro_batch_size=4 model={__name__}:Counting", True),
        ("mean", f"micro_batch_size=4 model={__name__}:Counting", False),
        ("masked", "micro_batch_size=4", False),
        ("contrastive", "micro_batch_size=4", True),
        ("contrastive", "", False),
        ("of_normalized", f"micro_batch_size=4 model={__name__}:Normalized", False),
    ],
)
def test_the_verification_follows_the_settings(loss, more, is_refused):
    assert any("changes its training" in each for each in list_faults(ask(loss, more))) == is_refused


def test_the_refusal_gives_both_losses():
    (fault,) = list_faults(ask("by_class", "micro_batch_size=4 model.is_zero=true"))
    together, apart = map(float, re.findall(r"\d+\.\d+", fault))
    assert together != apart
    assert [together, apart] == pytest.approx([np.log(19)] * 2, rel=0.2)

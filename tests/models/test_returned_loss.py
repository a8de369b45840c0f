"""A JAX module that returns a loss trains on it, and is measured as any other model."""

import equinox as eqx
import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import optax
import pytest
from flax import nnx

import distopt
from distopt.config import compose, validate
from distopt.config.recorded import resuming
from distopt.errors import ConfigError
from distopt.runner.preparation import validate_run
from distopt.tasks.accumulation import value_and_grad
from distopt.training.building import build
from tests.compat.snapshots import date_back

pytestmark = pytest.mark.slow

TOKENS, CONTEXT = 7, 5
BLOCKS = np.random.default_rng(0).integers(TOKENS, size=(4, CONTEXT + 1))


def compute_entropies(logits, labels):
    return optax.softmax_cross_entropy_with_integer_labels(logits, labels)


def respond(logits, labels, shifts):
    if labels is None:
        return logits, None
    entropies = compute_entropies(logits[..., :-1, :], labels[..., 1:]) if shifts else compute_entropies(logits, labels)
    return logits, entropies.mean() + jnp.square(logits).mean()


class Linen(nn.Module):
    shifts: bool = False

    @nn.compact
    def __call__(self, tokens, labels=None):
        return respond(self.param("table", nn.initializers.zeros, (TOKENS, TOKENS))[tokens], labels, self.shifts)


class Nnx(nnx.Module):
    def __init__(self, shifts):
        self.shifts, self.table = shifts, nnx.Param(jnp.zeros((TOKENS, TOKENS)))

    def __call__(self, tokens, targets):
        return respond(self.table[...][tokens], targets, self.shifts)


class Equinox(eqx.Module):
    table: jax.Array
    shifts: bool

    def __init__(self, shifts):
        self.shifts, self.table = shifts, jnp.zeros((TOKENS, TOKENS))

    def __call__(self, tokens, labels=None):
        return respond(self.table[tokens], labels, self.shifts)


@pytest.fixture
def text(tmp_path):
    np.save(tmp_path / "tokens.npy", np.arange(300) % TOKENS)
    data = f"dataset=tokens dataset.file={tmp_path}/tokens.npy dataset.context={CONTEXT}"
    return f"launcher=sim workers=1 batch_size=4 {data} output={tmp_path}"


def assert_minimizes(overrides, expected, batch=(BLOCKS,), micro=None):
    """Return the sums that are measured, and the logits."""
    task = build(validate(compose(overrides))).problem.model
    table, key = jax.random.normal(jax.random.key(1), (TOKENS, TOKENS)), jax.random.key(0)
    (_, (_, sums)), gradient = value_and_grad(task, micro)({"table": table}, task.init(key)[1], batch, key)
    np.testing.assert_allclose(gradient["table"], jax.grad(expected)(table), atol=1e-6)
    return sums, table[BLOCKS[:, :-1]]


@pytest.mark.parametrize("micro", [None, 2])
@pytest.mark.parametrize("shifts", [False, True])
@pytest.mark.parametrize("name", ["Linen", "Nnx", "Equinox"])
def test_the_gradient_is_that_of_the_returned_loss(text, name, shifts, micro):
    inputs, labels = (BLOCKS, BLOCKS) if shifts else (BLOCKS[:, :-1], BLOCKS[:, 1:])
    overrides = f"{text} model={__name__}:{name} model.shifts={shifts}"
    sums, logits = assert_minimizes(overrides, lambda table: respond(table[inputs], labels, shifts)[1], micro=micro)
    np.testing.assert_allclose(sums["loss"][0], compute_entropies(logits, BLOCKS[:, 1:]).sum(), 1e-5)


def test_masked_positions_and_label_smoothing_change_its_cross_entropy(text):
    weights = np.random.default_rng(1).integers(2, size=(4, CONTEXT))

    def expected(table):
        logits = table[BLOCKS[:, :-1]]
        entropies = optax.softmax_cross_entropy(logits, optax.smooth_labels(jax.nn.one_hot(BLOCKS[:, 1:], TOKENS), 0.2))
        return jnp.average(entropies, weights=weights) + jnp.square(logits).mean()

    assert_minimizes(f"{text} model={__name__}:Linen label_smoothing=0.2", expected, (BLOCKS, weights))


class Summing(Linen):
    def __call__(self, tokens, labels=None):
        logits, loss = super().__call__(tokens, labels)
        return logits, None if loss is None else len(tokens) * loss


def test_micro_batches_are_refused_for_a_sum_and_not_for_a_mean_with_a_term(text):
    words = f"{text} steps=1 evaluate.points=1 micro_batch_size=2"
    assert distopt.run(f"{words} model={__name__}:Linen").finished
    with pytest.raises(ConfigError, match="micro_batch_size=2 changes its training: its loss is a sum"):
        distopt.run(f"{words} model={__name__}:Summing")


def test_a_stored_run_without_labels_goes_on_without_them(text):
    run = distopt.run(f"{text} model={__name__}:Linen steps=2 evaluate.points=1")
    assert "minimizes" in dict(build(validate_run(resuming(run.folder))).problem.model.notes)
    date_back(run.folder, "0.12")
    resumed = validate_run(resuming(run.folder, {"trust_code": True}))
    assert "minimizes" not in dict(build(resumed).problem.model.notes)

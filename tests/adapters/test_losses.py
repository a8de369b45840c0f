"""The user's loss with JAX modules, its reduction over batches, and constructors with a configuration object."""

from dataclasses import dataclass

import equinox as eqx
import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import pytest
from flax import nnx

import distopt
from distopt.adapters import binding, reductions
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.models import arguments
from distopt.readers.objects.collation import fields_of
from distopt.schema.overrides import Overrides
from distopt.search.tune import build_workloads
from distopt.tasks.accumulation import value_and_grad
from distopt.tasks.fields import Example, Structure
from distopt.training.building import build

RNG = np.random.default_rng(0)
X = RNG.normal(size=(40, 3)).astype(np.float32)
MASK = (RNG.random((40, 3)) < 0.6) & (np.arange(40) > 1)[:, None]  # the first two samples have no labels


def data():
    samples = [{"x": x, "target": 2 * x, "mask": mask} for x, mask in zip(X, MASK, strict=True)]
    return samples, samples


def words():
    return [(np.array([300 + i % 2, 7]), i % 2) for i in range(20)]


class Linen(nn.Module):
    @nn.compact
    def __call__(self, x):
        return nn.Dense(3)(x)


class Embedding(nn.Module):
    @nn.compact
    def __call__(self, x):
        return nn.Embed(302, 2)(x).sum(1)


class Noisy(nn.Module):
    @nn.compact
    def __call__(self, x, target, train):
        h = nn.BatchNorm(use_running_average=not train)(x) + jax.random.normal(self.make_rng("latent"), x.shape)
        return jnp.mean((nn.Dense(3)(h) - target) ** 2)


class Single(eqx.Module):
    layer: eqx.nn.Linear

    def __init__(self, key):
        self.layer = eqx.nn.Linear(3, 3, key=key)

    def __call__(self, x, target):
        return jnp.sum((self.layer(x) - target) ** 2)


def of_nnx(rngs):
    return nnx.Linear(3, 3, rngs=rngs)


def masked(model, batch):
    error, count = (model(batch["x"]) - batch["target"]) * batch["mask"], batch["mask"].sum()
    return {"loss": jnp.sum(error**2) / count, "mae": jnp.abs(error).sum() / count}


def summed(model, batch):
    return jnp.sum((model(batch["x"]) - batch["target"]) ** 2)


def weighted(model, batch):
    weights = batch["x"] ** 2
    return jnp.sum(weights * model(batch["x"]) ** 2) / weights.sum(), {"weight": weights.sum()}


def unreduced(model, batch):
    return model(batch["x"])


def misspelled(model, batch):
    return model(batch["inputs"]).sum()


def settings(model, loss=None, *more):
    named = [f"model={__name__}:{model}", f"dataset={__name__}:data", *[f"model.loss={__name__}:{loss}"] * bool(loss)]
    return [*named, "launcher=sim", "optimizer=sequential", "batch_size=8", "evaluate.points=4", *more]


@pytest.mark.slow
@pytest.mark.parametrize("loss", [masked, summed, weighted])
def test_micro_batches_give_the_gradient_of_the_users_loss(loss):
    experiment = build(validate(compose(settings("Linen", loss.__name__))))
    task = experiment.problem.model
    batch = tuple(leaf[:8] for leaf in experiment.problem.dataset.train)
    key = jax.random.key(0)
    params, state = task.init(key)

    def plain(params):
        return jax.tree.leaves(
            loss(Linen().bind({"params": params}), experiment.problem.dataset.structure.nested(batch))
        )[0]

    expected = jax.jit(jax.value_and_grad(plain))(params)
    for micro in (None, 2):
        (value, _), gradient = jax.jit(value_and_grad(task, micro))(params, state, batch, key)
        jax.tree.map(lambda a, b: np.testing.assert_allclose(a, b, 1e-4, 1e-6), (value, gradient), expected)
    assert not task.warnings


@pytest.mark.slow
def test_a_metric_is_a_target_and_counts_each_label_once(tmp_path, monkeypatch):
    monkeypatch.setattr("distopt.adapters.jax_modules.AT_ONCE", 2)
    more = "stop.metric=mae", "stop.target=0.5", "local.learning_rate=0.05", "batch_size=1", "steps=800"
    run = distopt.run(settings("of_nnx", "masked", *more, f"output={tmp_path}"))
    error = np.abs(X @ run.params["kernel"] + run.params["bias"] - 2 * X)[MASK]
    assert run.status == "stopped"
    assert run.evals["mae"].iloc[-1] == pytest.approx(error.mean(), 1e-4)


@pytest.mark.slow
@pytest.mark.parametrize("more", [("Noisy", None), ("Single", None)], ids=str)
def test_a_module_returns_its_loss(tmp_path, more):
    run = distopt.run(settings(*more, "steps=60", "local.learning_rate=0.05", f"output={tmp_path}"))
    assert run.evals["loss"].iloc[-1] < 0.6 * run.evals["loss"].iloc[0]
    assert (run.info["adapter"]["unused fields"], run.info["adapter"]["reduction"]) == ("mask", "mean over samples")


@pytest.mark.slow
def test_a_tuning_takes_the_loss_and_its_metric():
    (workload,) = build_workloads(Overrides.parse(settings("Linen", "masked", "metric=mae", "target=0.5")))
    assert (workload.goal.metric.name, workload.goal.target) == ("mae", 0.5)
    assert workload.contenders[0].config().model.loss == f"{__name__}:masked"


@pytest.mark.slow
def test_integers_are_not_rounded_by_mixed_precision():
    experiment = build(
        validate(compose(settings("Embedding", None, f"dataset={__name__}:words", "model.precision=bf16")))
    )
    params = {"Embed_0": {"embedding": jnp.zeros((302, 2)).at[301].set(1)}}
    outputs, _ = experiment.problem.model.forward(params, {}, experiment.problem.dataset.train, None)
    assert outputs[:, 0].tolist() == experiment.problem.dataset.train[1].tolist()


@pytest.mark.parametrize(
    ("more", "told"),
    [
        (("Linen", "unreduced"), r"returns an array of shape \(8, 3\), which is no scalar loss; reduce"),
        (("Linen", None), "no scalar loss.*model.loss=FILE.py:loss"),
        (("Linen", "misspelled"), r"the field 'inputs' \(line \d+ of test_losses.py\), and sample 0 has only x"),
        (("Linen", "Linen"), r"must be a function `loss\(model, batch\)`"),
        (("Linen", "summed", "label_smoothing=0.1"), "label_smoothing=0.1: changes distopt's own loss"),
    ],
)
def test_bad_losses_are_refused(more, told):
    with pytest.raises(ConfigError, match=told):
        build(validate(compose(settings(*more))))


@pytest.mark.parametrize(
    ("loss", "told", "separable"),
    [
        (lambda x, y: x[y != -100].mean(), "mean over y != -100", True),
        (lambda x, y: x[:, 1:][y[:, 1:] != -100].mean(), "mean over y[..., 1:] != -100", True),
        (lambda x, y: x[y != 0].mean(), "mean over y != 0", True),
        (lambda x, y: x.mean(), "mean over samples", True),
        (lambda x, y: x[y != -100].sum(), "sum, reported as the mean over y != -100", True),
        (lambda x, y: np.log(np.exp(x @ x.T).sum(1)).mean(), "mean over y != -100", False),
    ],
)
def test_the_reduction_is_found(loss, told, separable):
    rng = np.random.default_rng(1)
    batch = rng.random((8, 6)), rng.choice([-100, 0, 1, 2], (8, 6))
    example = Example.of(Structure((*fields_of((batch[0][0], batch[1][0])),)), batch)
    terms = reductions.terms(lambda fields: loss(*fields), example, {"loss": False}, random=False)
    warnings, notes = reductions.described(terms, example.structure)
    assert (notes["reduction"], not warnings) == (told, separable)


A = np.ones(2)


@pytest.mark.parametrize(
    ("forward", "sample", "told"),
    [
        (lambda _, idx, targets=None: 0, (A, A), "model(batch[0], batch[1])"),
        (lambda _, ids, mask=None, labels=None: 0, (A, A), "model(batch[0], labels=batch[1])"),
        (lambda _, x, mask=None: 0, (A, 1), "model(batch[0])"),
        (lambda _, batch: 0, (A, 1), "model(batch)"),
        (lambda _, x: 0, A, "model(batch)"),
        (lambda _, x, y: 0, {"label": 1, "img": A}, "model(batch['img'], batch['label'])"),
        (lambda _, ids=None, labels=None: 0, {"label": 1, "ids": A, "idx": 3}, "model(labels=batch['label'], ids)"),
        (lambda _, inputs: 0, {"a": A, "b": A}, "model(batch)"),
        (lambda _, a, c: 0, {"a": A, "b": A}, None),
        (lambda _, x, mask, labels: 0, (A, A), None),
    ],
)
def test_fields_reach_their_arguments(forward, sample, told):
    given = type("Module", (), {"__call__": forward}), Structure((*fields_of(sample),)), ()
    if told:
        assert str(binding.bound(*given)) == told
    else:
        with pytest.raises(LookupError, match=r"sample 0 has only .*; add or rename that field"):
            binding.bound(*given)


@dataclass
class TowerConfig:
    vocab_size: int = 50_000
    depth: int = 12


class Tower:
    def __init__(self, config):
        self.config = config


@pytest.mark.parametrize("given", [{"depth": 2}, {"config": {"depth": 2}}])
def test_a_configuration_object_is_filled(given):
    make, told, *_ = arguments.builder(Tower, given, {"vocab_size": 7}, ["vocab_size"])
    assert (make(None).config, told) == (TowerConfig(7, 2), "config.vocab_size=7 instead of 50000")
    with pytest.raises(ValueError, match=r"takes no model.config.dept; its arguments are vocab_size, depth"):
        arguments.builder(Tower, {"dept": 2}, {}, ())

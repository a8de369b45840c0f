"""What is inferred about a user's model: its layout, arguments and outputs, and what the probes find."""

from dataclasses import dataclass

import equinox as eqx
import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import pytest
from flax import nnx

from distopt import models
from distopt.adapters import layouts
from distopt.adapters.plain import plain_task
from distopt.adapters.settings import Adapter
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.migrations.module_calls import recover_call
from distopt.migrations.settings import completed
from distopt.settings import changed
from distopt.system.compiler import choose_hasty_options
from distopt.training.building import build
from distopt.training.checks import dependence, output_range, probes

ENDS = {
    "logits": lambda z, train: z,
    "softmax": lambda z, train: nn.softmax(z),
    "log_softmax": lambda z, train: nn.log_softmax(z),
    "sigmoid": lambda z, train: nn.sigmoid(z),
    "evaluation": lambda z, train: z if train else nn.softmax(z),
    "hidden": lambda z, train: jnp.exp(nn.log_softmax(z)),
    "across": lambda z, train: z.cumsum(0),
}


class Dense(nn.Module):
    num_classes: int = 1000
    vocab_size: int = 77
    end: str = "logits"

    @nn.compact
    def __call__(self, x, train):
        return ENDS[self.end](nn.Dense(self.num_classes)(x), train)


class Conv(nn.Module):
    transposes: bool = False

    @nn.compact
    def __call__(self, x):
        return nn.Conv(2, (3, 3))(x.transpose(0, 2, 3, 1) if self.transposes else x).mean((1, 2))


class Text(nn.Module):
    vocab_size: int
    shift: int

    @nn.compact
    def __call__(self, tokens):
        x = nn.Embed(self.vocab_size, 4)(tokens)
        neighbour = jnp.eye(x.shape[1], k=self.shift) @ x
        return nn.Dense(self.vocab_size)(x + nn.Dense(4, kernel_init=nn.initializers.zeros)(neighbour))


@dataclass(frozen=True, slots=True)
class Config:
    vocab_size: int | None = None
    dropout: float | None = None


class Bag(nn.Module):
    config: Config

    @nn.compact
    def __call__(self, x):
        return nn.Embed(self.config.vocab_size, 3)(x.astype(int)).mean(1)


def asserting_bag(config: Config):
    if config.vocab_size is None:
        raise AssertionError
    return Bag(config)


def equinox_conv(in_channels, key):
    return eqx.nn.Sequential([eqx.nn.Conv2d(in_channels, 2, 3, key=key), eqx.nn.Lambda(lambda x: x.mean((1, 2)))])


def equinox_dense(end, key):
    return eqx.nn.MLP(5, 3, 4, 1, final_activation=lambda z: ENDS[end](z, False), key=key)


def nnx_dense(end, rngs):
    return nnx.Sequential(nnx.Linear(5, 3, rngs=rngs), lambda z: ENDS[end](z, False))


def factory(**given):
    sizes, end = (*given["shape"], given["classes"]), ENDS[given["end"]]
    return plain_task(lambda key: jax.random.normal(key, sizes), lambda w, x: end(x @ w, False), given["shape"])


def builder(num_classes=1000, **more):
    return Dense(num_classes, **more)


def task_of(name, shape, classes, kind="classes", adapter=None, **settings):
    return models.build({"name": f"{__name__}:{name}", **settings}, shape, classes, kind, adapter=adapter or Adapter())


def config_of(words):
    return validate(compose(f"launcher=sim workers=1 model={__name__}:{words}".split()))


@pytest.mark.parametrize(
    ("shape", "axis"),
    [((3, 32, 32), 0), ((32, 32, 3), -1), ((1, 40, 98), 0), ((17, 8, 8), 0), ((8, 8, 17), -1), ((9, 10, 11), None)],
)
def test_the_shape_of_images_tells_their_channel_axis(shape, axis):
    assert layouts.channel_axis(shape, "auto") == axis


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "settings", "shape", "channels", "layout", "doubted"),
    [
        ("Conv", {}, (3, 8, 8), "auto", layouts.TO_LAST, False),
        ("Conv", {}, (8, 8, 3), "auto", layouts.SAME, False),
        ("Conv", {"transposes": True}, (3, 8, 8), "auto", layouts.SAME, False),
        ("Conv", {}, (9, 10, 11), "auto", layouts.SAME, True),
        ("Conv", {}, (9, 10, 11), "first", layouts.TO_LAST, False),
        ("Conv", {}, (3, 8, 8), None, layouts.SAME, True),
        ("equinox_conv", {}, (3, 8, 8), "auto", layouts.SAME, False),
        ("equinox_conv", {}, (8, 8, 3), "auto", layouts.TO_FIRST, False),
    ],
)
def test_a_convolution_gets_the_channels_as_channels(name, settings, shape, channels, layout, doubted):
    task = task_of(name, shape, 2, adapter=Adapter(channels), **settings)
    assert (dict(task.notes)["input"], bool(task.warnings)) == (layout, doubted)


@pytest.mark.slow
def test_a_packaged_network_computes_the_same_of_images_in_either_layout():
    x = np.random.default_rng(0).random((2, 8, 9, 3), np.float32)

    def outputs(x):
        task = models.build({"name": "cnn", "features": 2, "hidden": 8}, x.shape[1:], 2)
        return jax.jit(
            lambda x: task.forward(*task.init(jax.random.key(0)), (x,), None)[0],
            compiler_options=choose_hasty_options(),
        )(x)

    np.testing.assert_allclose(outputs(np.moveaxis(x, -1, 1)), outputs(x), atol=1e-6)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "end", "kind"),
    [
        *[("Dense", end, "classes") for end in ("softmax", "log_softmax", "sigmoid", "evaluation")],
        ("equinox_dense", "sigmoid", "labels"),
        ("nnx_dense", "softmax", "classes"),
        ("factory", "softmax", "classes"),
    ],
)
def test_probabilities_have_the_loss_of_their_logits(name, end, kind):
    x = np.random.default_rng(0).standard_normal((3, 5), np.float32)
    batch = x, np.arange(3) if kind == "classes" else np.eye(3)
    tasks = [task_of(name, (5,), 3, kind, end=each) for each in (end, "logits")]
    start = tasks[1].init(jax.random.key(0))
    for key in (None, jax.random.key(0)):
        found, expected = (float(task.loss(*start, batch, key)[0]) for task in tasks)
        assert found == pytest.approx(expected, rel=1e-5)


@pytest.mark.slow
def test_probabilities_of_zero_and_one_have_finite_gradients():
    task, batch = task_of("Dense", (5,), 3, "labels", end="sigmoid"), (1e4 * np.eye(3, 5), np.eye(3))
    found = jax.jit(jax.value_and_grad(lambda w: task.loss(w, {}, batch, None)[0]))(task.init(jax.random.key(0))[0])
    assert all(np.isfinite(leaf).all() for leaf in jax.tree.leaves(found))


def test_a_function_that_passes_its_keywords_on_is_no_factory():
    assert task_of("builder", (5,), 3, end="logits").initial[0]["Dense_0"]["kernel"].shape == (5, 3)
    with pytest.raises(ConfigError, match="widht"):
        task_of("builder", (5,), 3, widht=2)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["Bag", "asserting_bag"])
def test_a_size_that_is_none_is_named(name):
    with pytest.raises(ConfigError, match=r"config\.vocab_size=None, so set model\.config\.vocab_size=VALUE(\.|$)"):
        task_of(name, (5,), 3, config={"dropout": None})
    params, _ = task_of(name, (5,), 3, config={"vocab_size": 7}).initial
    assert [leaf.shape for leaf in jax.tree.leaves(params)] == [(7, 3)]


@pytest.mark.slow
def test_what_is_inferred_is_told_and_a_stored_run_keeps_what_it_had():
    config = config_of("Dense model.end=softmax")
    assert probes.told(build(config)) == [
        f"model={__name__}:Dense: arguments: num_classes=10 instead of 1000; input: x.reshape(len(x), -1); "
        "loss: cross-entropy; outputs: probabilities"
    ]
    del config["adapter"]
    notes = dict(build(changed(completed(config), {"adapter.call": recover_call({})})).problem.model.notes)
    assert (notes["outputs"], notes["arguments"].split(", ")[1]) == ("logits", "vocab_size=10 instead of 77")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("Dense model.end=softmax", None),
        ("Dense model.end=across", dependence.MIXES),
        ("Dense model.end=hidden adapter.outputs=logits", output_range.NORMALIZED),
        ("Dense model.end=hidden adapter.outputs=probabilities", None),
        ("Dense adapter.outputs=probabilities", output_range.UNNORMALIZED),
        ("Dense adapter.channels=first", "has no effect"),
        ("Text model.shift=-1 dataset=pydoc dataset.context=8", None),
        ("Text model.shift=1 dataset=pydoc dataset.context=8", dependence.LEAKS),
    ],
)
def test_probes_find_what_is_wrong_and_nothing_else(words, expected):
    found = probes.warnings(build(config_of(f"{words} conversion_check=warn")))
    assert len(found) == bool(expected)
    assert all(expected in each for each in found)

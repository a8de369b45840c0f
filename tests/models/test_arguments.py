"""Constructors get their settings under any name, in plain types and through decorators, and keep working defaults."""

import functools
import json

import equinox as eqx
import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import pytest
import yaml
from flax import nnx
from omegaconf import OmegaConf

import distopt
from distopt import models
from distopt.adapters.settings import Adapter
from distopt.errors import ConfigError
from distopt.models.arguments import builder
from distopt.models.containers import Containers
from distopt.system.randomness import seed_globals
from distopt.tasks.fields import Example, Structure
from tests.compat.snapshots import date_back


class Nnx(nnx.Module):
    def __init__(self, options, rngs):
        self.options = options
        self.layer = nnx.Linear(5, options.head.width, rngs=rngs)

    def __call__(self, x):
        return self.layer(x)[:, :3] * self.options.gain


class Equinox(eqx.Module):
    options: dict
    layer: eqx.nn.Linear

    def __init__(self, options, key):
        self.options = options
        self.layer = eqx.nn.Linear(5, options.head.width, key=key)

    def __call__(self, x):
        return self.layer(x)[:3] * self.options.gain


class Linen(nn.Module):
    options: dict

    @nn.compact
    def __call__(self, x):
        return nn.Dense(self.options["head"]["width"])(x)[:, :3] * self.options["gain"]


def with_gain(function):
    @functools.wraps(function)
    def wrapper(*arguments, gain=1, **keywords):
        return gain * function(*arguments, **keywords)

    return wrapper


@pytest.mark.parametrize("name", ["Nnx", "Equinox", "Linen"])
def test_a_nested_mapping_reaches_an_argument_of_any_name(name):
    task = models.build({"name": f"{__name__}:{name}", "options": {"gain": 2, "head": {"width": 7}}}, (5,), 3)
    assert sorted(leaf.size for leaf in jax.tree.leaves(task.initial[0])) == [7, 35]


@pytest.mark.parametrize(
    ("settings", "remedy"),
    [
        ({"options": {"head": {"depth": 1}}}, r"model\.options\.head\.width=VALUE"),
        ({"gain": 2}, r"arguments are options.*model\.ARGUMENT\.NAME"),
    ],
)
def test_a_misplaced_setting_gets_its_spelling(settings, remedy):
    with pytest.raises(ConfigError, match=remedy):
        models.build({"name": f"{__name__}:Nnx", **settings}, (5,), 3)


def test_a_mapping_is_still_a_dict_and_a_pytree():
    def double(sizes):
        return jax.tree.map(lambda size: 2 * size, sizes), jax.tree.leaves(sizes)

    make = builder(double, {"sizes": {"b": 1, "a": {"c": 2}}}, {}, (), Containers(namespaces=None))
    assert make.build(None) == ({"b": 2, "a": {"c": 4}}, [2, 1])


def test_a_decorator_keeps_the_arguments_and_adds_its_own():
    make = with_gain(lambda width, classes: width + classes)
    assert builder(make, {"width": 2, "gain": 10}, {"classes": 3}, ()).build(None) == 50
    with pytest.raises(ValueError, match=r"takes no model\.depth; its arguments are width, classes, gain"):
        builder(make, {"depth": 2}, {}, ())


GOT = []
STORED = Adapter(keep_defaults=False)


class Wide(nn.Module):
    width: int

    @nn.compact
    def __call__(self, x):
        hidden = nn.Dense(self.width)(x)
        return nn.Dense(3)(hidden)


def build(name, shape=(5,), classes=3, kind="classes", adapter=None, **settings):
    return models.build({"name": f"{__name__}:{name}", **settings}, shape, classes, kind, adapter=adapter or Adapter())


def list_kernels(task):
    return [layer["kernel"].shape for layer in task.initial[0].values()]


READERS = {
    "item": lambda given: given["head"]["width"],
    "attribute": lambda given: given.head.width,
    "optional attribute": lambda given: getattr(given["head"], "width", 2),
    "OmegaConf": lambda given: OmegaConf.merge({"depth": 1}, given).head.width,
    "YAML": lambda given: yaml.safe_load(yaml.safe_dump(given))["head"]["width"],
    "both": lambda given: OmegaConf.create(given.head).width,
    "list": lambda given: sum([1] + given),  # noqa: RUF005
    "tuple": lambda given: sum((1,) + given),  # noqa: RUF005
    "either": lambda given: sum(given) + 1,
}


def reading(how, options):
    GOT.append(options)
    return Wide(READERS[how](options))


def configured(how, config):
    return reading(how, config)


@pytest.mark.parametrize(("name", "argument"), [("reading", "options"), ("configured", "config")])
@pytest.mark.parametrize("how", ["item", "attribute", "optional attribute", "OmegaConf", "YAML", "both"])
def test_a_mapping_is_a_dict_unless_it_is_read_by_attribute(name, argument, how):
    assert list_kernels(build(name, how=how, **{argument: {"head": {"width": 7}}})) == [(5, 7), (7, 3)]
    assert (type(GOT[-1]) is dict) == (how in ("item", "OmegaConf", "YAML"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "new", "stored"), [("list", list, list), ("tuple", tuple, tuple), ("either", list, tuple)]
)
def test_a_list_stays_a_list_unless_only_a_tuple_works(how, new, stored):
    for adapter, expected in ((Adapter(), new), (STORED, stored)):
        assert list_kernels(build("reading", adapter=adapter, how=how, options=[2, 4]))[0] == (5, 7)
        assert type(GOT[-1]) is expected


def test_a_list_in_place_of_a_tuple_is_a_tuple():
    make = builder(lambda kernel=(1, 1), hidden=None: (kernel, hidden), {"kernel": [3, 3], "hidden": [4]}, {}, ())
    assert make.build(None) == ((3, 3), [4])


@pytest.mark.slow
@pytest.mark.parametrize("how", ["item", "OmegaConf"])
def test_a_stored_run_keeps_its_namespace_where_that_works(how):
    build("reading", adapter=STORED, how=how, options={"head": {"width": 7}})
    assert (type(GOT[-1]) is dict) == (how == "OmegaConf")


class Late(eqx.Module):
    options: dict
    layer: eqx.nn.Linear

    def __init__(self, options, key):
        self.options, self.layer = options, eqx.nn.Linear(5, 3, key=key)

    def __call__(self, x):
        return self.layer(x) * 0 + getattr(self.options, "gain", 1)


@pytest.mark.slow
def test_an_attribute_that_only_the_forward_pass_reads_is_found():
    task = build("Late", options={"gain": 2})
    outputs, _ = task.forward(*task.init(jax.random.key(0)), (np.ones((1, 5), np.float32),), None)
    assert outputs.tolist() == [[2, 2, 2]]


class Broken(nnx.Module):
    def __init__(self, hidden, rngs):
        self.sizes = (5,) + hidden  # noqa: RUF005

    def __call__(self, x):
        raise RuntimeError("the true cause")


@pytest.mark.slow
def test_a_module_that_needs_a_tuple_is_refused_for_its_true_cause():
    with pytest.raises(ConfigError, match="the true cause"):
        build("Broken", hidden=[4])


class Projecting(nnx.Module):
    def __init__(self, input_dim=5, out_dim=6, num_classes=3, *, rngs):
        self.a, self.b = nnx.Linear(input_dim, out_dim, rngs=rngs), nnx.Linear(out_dim, num_classes, rngs=rngs)

    def __call__(self, x):
        return self.b(self.a(x))


@pytest.mark.slow
@pytest.mark.parametrize(("features", "classes"), [(5, 3), (5, 4), (7, 3), (7, 4)])
def test_only_the_defaults_that_do_not_fit_are_replaced(features, classes):
    assert list_kernels(build("Projecting", (features,), classes)) == [(features, 6), (6, classes)]
    assert list_kernels(build("Projecting", (features,), classes, adapter=STORED))[0] == (features, classes)


def grouped(in_features=2, **more):
    assert in_features % 2 == 0
    return Wide(in_features, **more)


def test_a_function_that_refuses_a_size_of_the_data_gets_its_default():
    assert list_kernels(build("grouped")) == [(5, 2), (2, 3)]


class Convolving(nnx.Module):
    def __init__(self, in_channels=4, in_features=1, *, rngs):
        self.layer = nnx.Conv(in_channels, 2 * in_features, (1, 1), rngs=rngs)

    def __call__(self, x):
        return self.layer(x).mean((1, 2))


@pytest.mark.slow
def test_no_default_stays_that_takes_the_width_for_the_channels():
    """Of a sample of shape (3, 4, 4), the last axis would fit the default."""
    assert list_kernels(build("Convolving", (3, 4, 4), 2)) == [(1, 1, 3, 2)]


class Failing(nnx.Module):
    def __init__(self, in_features=1, *, rngs):
        self.in_features = in_features

    def __call__(self, x):
        raise RuntimeError("too small an image" if self.in_features == 1 else "wrong channels")


@pytest.mark.slow
def test_an_error_also_tells_what_happens_with_the_defaults():
    with pytest.raises(ConfigError, match=r"wrong channels.*With its default in_features=1: .*too small an image"):
        build("Failing")


class Writer(nn.Module):
    vocab_size: int = 4
    max_len: int = 2
    out_dim: int = 6
    num_classes: int = 4

    @nn.compact
    def __call__(self, x):
        places = self.param("places", nn.initializers.ones, (self.max_len, self.out_dim))
        hidden = nn.Embed(self.vocab_size, self.out_dim)(x) + places[jnp.arange(x.shape[1])]
        return nn.Dense(self.num_classes)(hidden)


@pytest.mark.slow
def test_a_language_model_in_jax_gets_the_sizes_that_no_trace_can_check():
    params, _ = build("Writer", (8,), 9, "tokens").initial
    shapes = params["places"].shape, params["Embed_0"]["embedding"].shape, params["Dense_0"]["kernel"].shape
    assert shapes == ((8, 6), (9, 6), (6, 9))


class Scaled(nn.Module):
    scale: float
    num_classes: int

    @nn.compact
    def __call__(self, x):
        return self.scale + 0 * nn.Dense(self.num_classes)(x.astype(float))


def drawing(num_classes=10, hidden=None):
    return Scaled(np.random.rand(), num_classes)  # noqa: NPY002


@pytest.mark.slow
def test_constants_do_not_depend_on_the_trials_that_failed():
    """Whole numbers add trials, and a run is loaded with other samples than it was trained on."""
    drawn = set()
    for value, settings in ((0.5, {}), (1.0, {}), (0.5, {"hidden": [1]})):
        example = Example.of(Structure.usual((5,), 3, "classes"), (np.full((8, 5), value, "f"), np.arange(8) % 3))
        with seed_globals(0):
            task = models.build({"name": f"{__name__}:drawing", **settings}, (5,), 3, example=example)
        drawn.add(float(task.forward(*task.init(jax.random.key(0)), example.batch, None)[0][0, 0]))
    assert len(drawn) == 1


@pytest.mark.slow
@pytest.mark.parametrize("release", ["0.3", "0.11", None])
def test_a_stored_run_is_rebuilt_with_the_sizes_that_it_had(tmp_path, release):
    words = f"launcher=sim workers=1 steps=2 evaluate.points=1 model={__name__}:flattening output={tmp_path}"
    run = distopt.run(words, "adapter.keep_defaults=false")
    config = yaml.safe_load((run.folder / "config.yaml").read_text())
    config["adapter"]["keep_defaults"] = True  # with which a search would find another call
    (run.folder / "config.yaml").write_text(yaml.safe_dump(config))
    if release:
        date_back(run.folder, release)
    if release == "0.3":
        info = json.loads((run.folder / "run.json").read_text())
        (run.folder / "run.json").write_text(json.dumps({key: info[key] for key in info.keys() - {"adapter"}}))

    stored = distopt.load(run.folder, trust_code=True)
    assert stored.params["a/kernel"].shape == (64, 10)
    assert stored.predict(np.ones((2, 64))).shape == (2,)
    assert distopt.run(words, init_from=run.folder).params["a/kernel"].shape == (64, 10)
    assert distopt.run(words).params["a/kernel"].shape == (64, 6)


def flattening(input_dim=5, out_dim=6, num_classes=3, *, rngs):
    return Projecting(input_dim, out_dim, num_classes, rngs=rngs)

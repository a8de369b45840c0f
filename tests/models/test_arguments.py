"""Constructors get their settings under any name, and through decorators."""

import functools

import equinox as eqx
import flax.linen as nn
import jax
import pytest
from flax import nnx

from distopt import models
from distopt.errors import ConfigError
from distopt.models.arguments import builder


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

    assert builder(double, {"sizes": {"b": 1, "a": {"c": 2}}}, {}, ()).build(None) == ({"b": 2, "a": {"c": 4}}, [2, 1])


def test_a_decorator_keeps_the_arguments_and_adds_its_own():
    make = with_gain(lambda width, classes: width + classes)
    assert builder(make, {"width": 2, "gain": 10}, {"classes": 3}, ()).build(None) == 50
    with pytest.raises(ValueError, match=r"takes no model\.depth; its arguments are width, classes, gain"):
        builder(make, {"depth": 2}, {}, ())

"""Which optimizers workers can run without a server: those whose update needs no more than the mean of the commits."""

from typing import Any

import jax
import jax.numpy as jnp
import pytest

from distopt.optimizers.averaging import averaging
from distopt.optimizers.easgd import easgd
from distopt.optimizers.parts import DELTA, additive
from distopt.rules import BARRIER, Commits, DistributedOptimizer, Params, ServerRule, State, Update
from distopt.training.checks.properties import apart
from distopt.trees import repeated
from tests.small import experiment

ADAM = {"name": "adam", "learning_rate": 0.1, "b1": 0.9, "b2": 0.99, "eps": 1e-3, "initial_accumulator_value": 1e-6}


def why(rules: DistributedOptimizer, **top: Any) -> str | None:
    return apart(experiment("averaging", workers=4, **top).with_method(optimizer=rules))


def folding(fold: Any) -> DistributedOptimizer:
    return DistributedOptimizer(DELTA, additive(fold=lambda message: jax.tree.map(fold, message)), BARRIER)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["averaging", "diloco", "slowmo", "fedopt", "synchronous"])
def test_means_can_be_added_up_whatever_the_server_makes_of_them(name: str) -> None:
    settings = {
        "diloco": {"learning_rate": 0.7, "momentum": 0.9},
        "slowmo": {"learning_rate": 1.0, "momentum": 0.5},
        "fedopt": {"server": ADAM},
    }
    assert apart(experiment(name, workers=4, settings=settings.get(name))) is None


@pytest.mark.slow
@pytest.mark.parametrize(
    "fold",
    [
        lambda m: jnp.median(m, axis=0),
        lambda m: m[0],
        lambda m: jnp.clip(m, -10, 10).mean(axis=0),
        lambda m: (m**2).sum(axis=0),
    ],
)
def test_folds_that_need_each_commit_cannot(fold: Any) -> None:
    assert "not their sum" in (why(folding(fold)) or "")


@pytest.mark.slow
def test_a_server_that_remembers_each_commit_cannot_be_left_out() -> None:
    def update(commits: Commits, state: State, center: Params) -> Update:
        del state
        return Update(jax.tree.map(lambda m: m.mean(axis=0), commits.message), commits.message)

    rules = averaging()._replace(server=ServerRule(repeated, update))
    assert "not their sum" in (why(rules) or "")


def test_replies_must_be_the_same_for_all() -> None:
    assert "differ from worker to worker" in (why(easgd(rho=1.0, elastic_learning_rate=0.1)) or "")
    assert (
        apart(experiment("averaging", workers=1).with_method(optimizer=easgd(rho=1, elastic_learning_rate=0.1))) is None
    )


def test_a_rule_that_pulls_needs_a_server() -> None:
    rules = averaging()
    assert "fetch the center" in (why(rules._replace(worker=rules.worker._replace(pull=True))) or "")


def test_a_rule_of_fixed_shape_cannot_be_tried_and_is_told() -> None:
    many = jnp.ones(1000)
    assert "cannot be tried" in (why(folding(lambda m: m.mean(axis=0) + many)) or "")

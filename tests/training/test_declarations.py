"""Whether a rule may be all-reduced or sharded: declared by every packaged rule, verified, and never inherited."""

import jax
import jax.numpy as jnp
import optax
import pytest

from distopt import optimizers
from distopt.config import choices, compose, validate
from distopt.optimizers import local
from distopt.optimizers.parts import DELTA, additive, mean
from distopt.rules import BARRIER, DistributedOptimizer
from distopt.testing import check
from distopt.testing.rules import check_declarations
from distopt.training.building import build
from distopt.training.checks.properties import apart, inseparable
from distopt.training.checks.verification import refutes_mean_only
from distopt.training.checks.warnings import warnings_of
from tests.optimizers.defaults import from_yaml


def trimmed(declared=None):
    def middle(m):
        return jnp.sort(m, axis=0)[len(m) // 4 : len(m) - len(m) // 4].mean(axis=0)

    server = additive(fold=lambda messages: jax.tree.map(middle, messages)).declare(mean_only=declared)
    return DistributedOptimizer(DELTA, server, BARRIER)


def falsely_declared():
    return trimmed(declared=True)


def built(words):
    return build(validate(compose(f"model=logistic {words}")))


@pytest.mark.slow
@pytest.mark.parametrize("name", choices("optimizer"))
def test_every_packaged_server_declares_both(name):
    rules = optimizers.build(from_yaml(name), local.build({"name": "adam", "learning_rate": 0.1}), workers=4)
    assert {rules.server.mean_only is None, rules.server.elementwise is None} == {rules.peers is not None}


def test_another_update_is_undeclared():
    init, update = rule = additive()
    assert (rule.mean_only, rule.elementwise, rule.around(init, update).mean_only) == (True, True, True)
    wrapped = rule._replace(update=lambda *arguments: update(*arguments))
    assert (wrapped.mean_only, wrapped.elementwise, additive(optax.sgd(1.0)).elementwise) == (None, None, None)


@pytest.mark.slow
def test_an_undeclared_rule_is_probed_with_all_its_workers_and_warned_of():
    words = f"optimizer=averaging optimizer.name={__name__}:trimmed launcher.exchange=allreduce"
    assert "not their sum" in apart(built(f"{words} workers=4"))
    few = built(f"{words} workers=3")
    assert apart(few) is None
    assert "declare(mean_only=True)" in " ".join(warnings_of(few))


@pytest.mark.slow
def test_false_declarations_fail_the_contract():
    with pytest.raises(AssertionError, match="mean_only=True"):
        check(trimmed, declared=True)
    clipped = additive(optax.chain(optax.clip_by_global_norm(0.1), optax.lion(0.1)), mean).declare(elementwise=True)
    with pytest.raises(AssertionError, match="elementwise=True"):
        check_declarations(DistributedOptimizer(DELTA, clipped, BARRIER), 2)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["synchronous", "dcasgd", "iag", "dana", "omnivore", "ringleader"])
def test_a_server_that_clips_cannot_be_sharded(name):
    made = built(f"optimizer={name} local=lion local.clip_norm=0.1")
    assert made.method.optimizer.server.elementwise is False
    assert "local.clip_norm" in inseparable(made)


@pytest.mark.slow
@pytest.mark.parametrize(
    "words",
    [
        *(f"local={name}" for name in choices("local")),
        *("fold=median", "fold=trimmed_mean", "attack=alie attack.attackers=1", "schedule=cosine"),
        *("evaluate.average=ema", "diagnostics=[progress]", "optimizer=diloco fragments.count=2"),
    ],
)
def test_declarations_hold_through_local_optimizers_and_wrappers(words):
    experiment = built(f"model=mlp workers=8 {'' if 'optimizer=' in words else 'optimizer=synchronous'} {words}")
    rules = experiment.method.optimizer
    assert None not in (rules.server.mean_only, rules.server.elementwise)
    check_declarations(rules, 8, experiment.problem.model.initial[0])


@pytest.mark.slow
@pytest.mark.parametrize("name", choices("optimizer"))
def test_a_packaged_rule_that_takes_the_mean_needs_no_probe(name, monkeypatch):
    experiment = built(f"optimizer={name} workers=4 launcher=sim")
    if experiment.method.optimizer.server.mean_only:
        assert not refutes_mean_only(
            experiment.method.optimizer, experiment.problem.model.initial[0], experiment.workers
        )
    monkeypatch.setattr("distopt.training.checks.properties.refutes_mean_only", lambda *_: pytest.fail("probed"))
    if experiment.method.optimizer.server.mean_only is not None:
        apart(experiment)


@pytest.mark.slow
def test_an_own_declaration_is_still_probed():
    experiment = built(f"optimizer=averaging optimizer.name={__name__}:falsely_declared workers=4")
    assert "not their sum" in apart(experiment)

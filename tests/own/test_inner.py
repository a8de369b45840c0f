"""Any inner optimizer: optax's by name, or from a file. Its settings apply, or are refused."""

from pathlib import Path

import jax.numpy as jnp
import numpy as np
import optax
import pytest

import distopt
from distopt.config import combine, compose, validate
from distopt.errors import ConfigError
from distopt.optimizers import local
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from tests.own.sources import BOOTH, SGD, center, edit

pytestmark = pytest.mark.slow

PARAMS = {"kernel": jnp.array([1.0, -2.0]), "bias": jnp.array([0.5, 3.0])}
KERNEL = {"kernel": True, "bias": False}
DECAY = "local.learning_rate=0.1 local.weight_decay=0.2 local.decayed=[kernel]"


def three_steps(method):
    params, state = PARAMS, method.init(PARAMS)
    for _ in range(3):
        updates, state = method.update({name: value**2 for name, value in params.items()}, state, params)
        params = optax.apply_updates(params, updates)
    return np.concatenate([*params.values()])


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("local=Adadelta local.rho=0.5", optax.adadelta(1.0, rho=0.5)),
        ("local=nadam", optax.nadam(1e-3)),
        ("local=adafactor", optax.adafactor(0.01)),
        ("local=optax:yogi local.clip_norm=0.01", optax.chain(optax.clip_by_global_norm(0.01), optax.yogi(1e-3))),
        (f"local=lamb {DECAY}", optax.lamb(0.1, weight_decay=0.2, mask=KERNEL)),
        (f"local=adamax {DECAY}", optax.adamaxw(0.1, weight_decay=0.2, mask=KERNEL)),
        (f"local=inner.py {DECAY}", optax.chain(optax.add_decayed_weights(0.2, KERNEL), optax.sgd(0.1))),
        ("local=inner.py:fixed", optax.sgd(0.01)),
    ],
)
def test_steps_are_those_of_optax(words, expected):
    built = local.build(validate(compose(words))["local"])
    np.testing.assert_allclose(three_steps(built), three_steps(expected), rtol=1e-6)


def test_a_schedule_applies_to_a_file_and_to_an_optimizers_own():
    each = f"optimizer=agn {SGD}", "optimizer=agn local=inner.py", "optimizer=whole.py"
    packaged, filed, own = (distopt.run(BOOTH, "schedule=cosine", words) for words in each)
    np.testing.assert_allclose([center(filed), center(own)], [center(packaged)] * 2, rtol=1e-5)
    assert own.config["local"]["name"] == "own"
    edit("inner.py", "/ 2", "/ 4")
    assert not np.allclose(center(distopt.run(BOOTH, "schedule=cosine", each[1])), center(filed))


@pytest.mark.parametrize(
    ("words", "told"),
    [
        ("optimizer=whole.py local.learning_rate=0.1", "local.learning_rate=0.1: .* cannot apply"),
        ("optimizer=whole.py local=adam local.clip_norm=1", "local=adam local.clip_norm=1: .* cannot apply"),
        ("local=own", "optimizer=adag has no inner optimizer of its own"),
        ("local=inner.py:fixed local.learning_rate=0.1", "local.learning_rate: no such key"),
        ("local=inner.py:fixed local.weight_decay=0.1", "needs a learning rate"),
        ("local=novograd local.weight_decay=0.1 local.decayed=[x]", "it decays all parameters"),
        ("local=lbfgs", "local=lbfgs: .*they get only gradients"),
        ("local=adabeleif", r"did you mean adabelief\?"),
        ("local=whole.py:whole", "it returns DistributedOptimizer.*line 5 of whole.py"),
    ],
)
def test_what_cannot_apply_is_refused(words, told):
    with pytest.raises(ConfigError, match=told):
        distopt.run(BOOTH, words)


TORCH_STYLE = """
import optax

class Base:
    __module__ = "torch.optim.optimizer"

class Muon(Base):
    def __init__(self, parameters, lr=0.1): ...

def build(params, lr=0.1): ...

def accumulating(learning_rate=0.1):
    return optax.MultiSteps(optax.sgd(learning_rate), 3)
"""


def test_an_optimizer_of_pytorch_is_told_to_be_one_and_optax_may_accumulate():
    Path("styles.py").write_text(TORCH_STYLE)
    for name in ("Muon", "build"):
        with pytest.raises(ConfigError, match=r"an optimizer of PyTorch cannot be used.*optax"):
            compose(f"local=styles.py:{name}")
    method = local.build(validate(compose("local=styles.py:accumulating"))["local"])
    np.testing.assert_allclose(three_steps(method), three_steps(optax.MultiSteps(optax.sgd(0.1), 3)))


def test_settings_of_the_inner_optimizer_are_for_the_optimizers_that_run_it():
    assert compose(f"optimizer=whole.py optimizer.own=false {SGD}").local.learning_rate == 0.01
    runs = combine("optimizer=whole.py,agn local.learning_rate=0.1,0.2")
    assert [each.config.local.get("learning_rate") for each in runs] == [None, 0.1, 0.2]
    own, agn = build_contenders(Overrides.parse([*BOOTH.split(), "optimizer=whole.py,agn", "local=adabelief"]))
    assert {*own.space} == {"optimizer.window"}
    assert {*agn.space} == {"optimizer.window", "local.learning_rate", "local.b1"}
    with pytest.raises(ConfigError, match="cannot apply"):
        build_contenders(Overrides.parse([*BOOTH.split(), "optimizer=whole.py", "local.learning_rate=0.1,0.2"]))


def test_a_whole_configuration_with_an_unused_inner_optimizer_runs_with_a_warning():
    stored = validate(compose(f"{BOOTH} optimizer=whole.py")) | {"local": validate(compose())["local"]}
    assert distopt.run(stored).info["warnings"][0].startswith("local=adam has no effect")

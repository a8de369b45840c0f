"""Muon: which parameters are matrices, and how orthogonal their steps are; Lion and the schedule-free methods.

There is no model here, so names decide, as in stored runs of 0.4. `tests/tasks/test_layers.py` covers layouts.
"""

from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
import optax
import pytest
from omegaconf import OmegaConf

import distopt
from distopt import config
from distopt.errors import ConfigError
from distopt.optimizers import local
from distopt.rules import Commits, DistributedOptimizer
from tests.optimizers.exchanges import build_rules
from tests.small import experiment


def settings(name: str, **changed: Any) -> dict[str, Any]:
    given: Any = OmegaConf.to_container(config.compose([f"local={name}"])["local"])
    return given | changed


MUON = settings(
    "muon",
    learning_rate=1.0,
    adam_learning_rate=1.0,
    weight_decay=0.0,
    stacked=["layers/Dense_*", "layers/LayerNorm_*"],
)


def built(optimizer: dict[str, Any], given: dict[str, Any]) -> DistributedOptimizer:
    config = {"optimizer": {"window": 1, **optimizer}, "compression": {"name": "none"}}
    return build_rules(config, local.build(given))


def step(given: dict[str, Any], gradient: Any, params: Any = None) -> Any:
    """The first step of a method."""
    params = jax.tree.map(jnp.ones_like, gradient) if params is None else params
    method = local.build(given)
    return jax.jit(lambda g, theta: method.update(g, method.init(theta), theta)[0])(gradient, params)


@pytest.mark.slow
def test_singular_values_after_five_rounds() -> None:
    """Of a matrix of Frobenius norm 1; a value that is left at 0 stays there."""
    expected = {1.0: 0.696436, 0.5: 0.765439, 0.1: 0.712120, 0.01: 0.698917, 0.001: 0.470544}
    rng = np.random.default_rng(0)
    u, v = (np.linalg.qr(rng.normal(size=(6, 6)))[0] for _ in range(2))
    for value, after in expected.items():
        rest = np.sqrt((1 - value**2) / 5)
        gradient = {"a": {"kernel": jnp.asarray((u * [value, *[rest] * 5]) @ v.T, jnp.float32)}}
        found = -np.asarray(step(MUON, gradient)["a"]["kernel"])
        assert u[:, 0] @ found @ v[:, 0] == pytest.approx(after, abs=2e-4)


@pytest.mark.slow
def test_steps_of_matrices_know_neither_the_size_of_gradients_nor_which_side_is_longer() -> None:
    wide = jnp.asarray(np.random.default_rng(0).normal(size=(4, 9)), jnp.float32)
    found, larger, tall = (step(MUON, {"a": {"kernel": g}})["a"]["kernel"] for g in (wide, 100 * wide, wide.T))
    np.testing.assert_allclose(larger, found, atol=1e-5)
    np.testing.assert_allclose(1.5 * tall.T, found, atol=1e-5)  # √(9 / 4) for more outputs than inputs
    values = np.linalg.svd(found / 1.5, compute_uv=False)
    assert values.min() > 0.68
    assert values.max() < 1.14


@pytest.mark.slow
def test_stacked_layers_are_orthogonalised_each_for_itself_and_kernels_of_convolutions_as_one_matrix() -> None:
    rng = np.random.default_rng(0)
    layers, window = (jnp.asarray(rng.normal(size=shape), jnp.float32) for shape in ((6, 4, 5), (3, 3, 2, 5)))
    scale = jnp.array([1, 10, 100, 1, 1, 1])[:, None, None]
    together = step(MUON, {"layers": {"Dense_0": {"kernel": scale * layers}}})["layers"]["Dense_0"]["kernel"]
    for i in range(6):
        alone = step(MUON, {"a": {"kernel": layers[i]}})["a"]["kernel"]
        np.testing.assert_allclose(together[i], alone, atol=1e-5)
    found = step(MUON, {"Conv_0": {"kernel": window}})["Conv_0"]["kernel"]
    flat = step(MUON, {"a": {"kernel": window.reshape(18, 5)}})["a"]["kernel"]
    np.testing.assert_allclose(found.reshape(18, 5), flat, atol=1e-5)


@pytest.mark.slow
def test_each_group_decays_by_its_own_rate() -> None:
    nothing = {"a": {"kernel": jnp.zeros((2, 2)), "bias": jnp.zeros(2)}}
    given = MUON | {"learning_rate": 0.1, "adam_learning_rate": 0.01, "weight_decay": 0.5}
    found = step(given, nothing)["a"]
    np.testing.assert_allclose(found["kernel"], -0.05, rtol=1e-5)
    np.testing.assert_allclose(found["bias"], -0.005, rtol=1e-5)
    assert not np.any(step(given | {"decayed": ["*/kernel"]}, nothing)["a"]["bias"])


def test_a_model_without_matrices_is_refused() -> None:
    with pytest.raises(ConfigError, match=r"local=muon: model=booth has no matrices"):
        experiment("averaging", local=MUON)


@pytest.mark.slow
def test_lion_steps_by_signs() -> None:
    given = settings("lion", learning_rate=0.1, weight_decay=0.5)
    np.testing.assert_allclose(step(given, jnp.array([3.0, -0.01])), [-0.1 - 0.05, 0.1 - 0.05], rtol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["schedule_free_sgd", "schedule_free_adamw"])
def test_schedule_free_methods_average_where_they_were(name: str) -> None:
    """With a constant rate x is the mean of all z, and y lies between the two; the first z is x."""
    method, rng = local.build(settings(name, learning_rate=0.1, b1=0.6)), np.random.default_rng(0)
    params = jnp.asarray(rng.normal(size=5), jnp.float32)
    state, seen = method.init(params), []
    for _ in range(6):
        updates, state = method.update(jnp.asarray(rng.normal(size=5), jnp.float32), state, params)
        params = optax.apply_updates(params, updates)
        seen.append(np.asarray(state.method.z))
        np.testing.assert_allclose(state.average, np.mean(seen, axis=0), atol=1e-5)
        np.testing.assert_allclose(params, 0.4 * seen[-1] + 0.6 * state.average, atol=1e-5)


def test_the_warm_up_of_a_schedule_free_method_begins_with_a_step() -> None:
    """Rates of 1/2, 1, 1 weigh the points in x as their squares."""
    method, params = local.build(settings("schedule_free_sgd", learning_rate=1.0, warmup=2)), jnp.zeros(1)
    state, seen = method.init(params), []
    for _ in range(3):
        updates, state = method.update(jnp.ones(1), state, params)
        params = optax.apply_updates(params, updates)
        seen.append(float(state.method.z[0]))
    np.testing.assert_allclose(seen, [-0.5, -1.5, -2.5], rtol=1e-6)
    assert float(state.average[0]) == pytest.approx(np.average(seen, weights=[0.25, 1, 1]), rel=1e-5)


def test_the_average_of_a_schedule_free_method_is_evaluated() -> None:
    rule = built({"name": "synchronous"}, settings("schedule_free_sgd", learning_rate=0.1))
    center = jnp.zeros(2)
    state = rule.server.init(center, 1)
    commits = Commits(jnp.zeros(1, int), jnp.zeros(1, int), jnp.ones((1, 2)), center[None], jnp.ones(1, int))
    for _ in range(2):
        center, state, *_ = rule.server.update(commits, state, center)
    np.testing.assert_allclose(rule.evaluated(center, state), -0.15, rtol=1e-5)  # of −0.1 and −0.2
    assert float(center[0]) != pytest.approx(-0.15)


@pytest.mark.parametrize(
    ("optimizer", "changed", "word"),
    [
        ({"name": "diloco", "learning_rate": 0.7, "momentum": 0.9}, {}, "=diloco with a schedule-free inner"),
        ({"name": "omnivore", "groups": 1, "momentum": 0.5}, {}, "optimizer.momentum=0"),
        ({"name": "synchronous"}, {"max_norm": 1.0}, "local.max_norm=null"),
        ({"name": "synchronous"}, {"b1": 0.0}, "b1=0"),
    ],
)
def test_what_tears_a_pair_is_refused(optimizer: dict[str, Any], changed: dict[str, Any], word: str) -> None:
    with pytest.raises(ConfigError, match=word):
        built(optimizer, settings("schedule_free_sgd", **changed))


FROM_FILE = """
import jax, optax

def whole(learning_rate=0.01):
    return optax.chain(optax.clip(1e6), optax.contrib.schedule_free(optax.sgd(learning_rate), learning_rate))

def parted(learning_rate=0.01):
    methods = {0: optax.sgd(learning_rate), 1: whole(learning_rate)}
    return optax.partition(methods, lambda params: jax.tree.map(lambda leaf: leaf.ndim, params))

def labelled(learning_rate=0.01):
    return optax.partition({"all": whole(learning_rate)}, {"x": "all"})
"""


@pytest.mark.slow
def test_a_schedule_free_method_from_a_file_is_treated_as_the_packaged_one(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "mine.py").write_text(FROM_FILE)

    def train(overrides):
        return distopt.run(f"launcher=sim model=booth dataset=none steps=9 workers=1 optimizer=synchronous {overrides}")

    expected = train("local=schedule_free_sgd local.learning_rate=0.01 local.warmup=0 local.b1=0.9").params["x"]
    for name in ("whole", "parted"):
        np.testing.assert_allclose(train(f"local=./mine.py:{name}").params["x"], expected, rtol=1e-5)
    with pytest.raises(ConfigError, match="not at its average"):
        train("local=./mine.py:labelled")
    for setting in ("optimizer=diloco", "schedule=cosine", "local.weight_decay=0.1", "local.max_norm=1"):
        with pytest.raises(ConfigError, match="schedule-free"):
            train(f"local=./mine.py:whole {setting}")

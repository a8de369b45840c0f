"""Flax and Equinox models may hold infinities and plain arrays, and train as in their own frameworks."""

import equinox as eqx
import flax.linen as nn
import jax
import jax.numpy as jnp
import numpy as np
import pytest
from flax import nnx
from safetensors.numpy import load_file

import distopt
from distopt import models
from distopt.adapters import infinities
from distopt.cli import main
from distopt.errors import ConfigError
from distopt.training.plan import weights

FORBIDDEN = np.triu(np.ones((8, 8), bool), 1)
SHORT = "launcher=sim workers=2 optimizer=averaging optimizer.window=2 steps=4 evaluate.points=1 evaluate.samples=64"


def make_mask(how):
    if how == "finite":
        return jnp.where(FORBIDDEN, -1e9, 0.0)
    if how == "huge":
        return jnp.where(FORBIDDEN, -1e30, 0.0)
    if how == "logarithm":
        return jnp.log(jnp.asarray(~FORBIDDEN, jnp.float32))
    if how == "numpy":
        return jnp.asarray(np.where(FORBIDDEN, -np.inf, 0), jnp.float32)
    return jnp.triu(jnp.full((8, 8), -jnp.inf), 1)


def attend(x, mask):
    return (jax.nn.softmax(x @ x.mT + mask) @ x).reshape(*x.shape[:-2], 64)


class Linen(nn.Module):
    how: str = "full"
    is_trained: bool = False

    @nn.compact
    def __call__(self, x):
        if self.is_trained:
            mask = self.param("mask", lambda _: make_mask(self.how))
        else:
            mask = self.variable("constants", "mask", make_mask, self.how).value
        return nn.Dense(10)(attend(x, mask))


class Block(nnx.Module):
    def __init__(self, mask):
        self.mask = mask

    def __call__(self, x):
        return attend(x, self.mask[...])


class Nnx(nnx.Module):
    def __init__(self, how="full", holder="Variable", is_jitted=False, *, rngs):
        self.block = Block(getattr(nnx, holder)(make_mask(how)) if holder else make_mask(how))
        self.head, self.is_jitted = nnx.Linear(64, 10, rngs=rngs), is_jitted

    def __call__(self, x):
        call = nnx.remat(Block.__call__) if self.is_jitted else Block.__call__
        return self.head(call(self.block, x))


class Equinox(eqx.Module):
    mask: jax.Array
    head: eqx.nn.Linear
    is_trained: bool

    def __init__(self, how="full", is_trained=False, *, key):
        self.mask, self.head, self.is_trained = make_mask(how), eqx.nn.Linear(64, 10, key=key), is_trained

    def __call__(self, x):
        return self.head(attend(x, self.mask if self.is_trained else jax.lax.stop_gradient(self.mask)))


def build(name, **settings):
    return models.build({"name": f"{__name__}:{name}", **settings}, (8, 8), 10)


def train(name, folder, *more):
    return distopt.run(SHORT, f"model={__name__}:{name} output={folder}", *more)


@pytest.mark.slow
@pytest.mark.parametrize("how", ["full", "logarithm", "numpy", "huge"])
@pytest.mark.parametrize("name", ["Linen", "Nnx", "Equinox"])
def test_an_infinity_is_found_however_it_is_made(name, how):
    (found,) = build(name, how=how).infinite
    assert found.endswith("mask")


def test_a_model_without_infinities_is_not_initialized_to_find_that_out(monkeypatch):
    monkeypatch.setattr(infinities, "choose_hasty_options", lambda: pytest.fail("it is computed"))
    assert [build(name, how="finite").infinite for name in ("Linen", "Nnx", "Equinox")] == [(), (), ()]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "more"),
    [
        ("Linen", "local=adamw"),
        ("Linen", "model.is_trained=true"),
        ("Nnx", "model.holder=null"),
        ("Nnx", "model.is_jitted=true"),
        ("Nnx", "model.is_jitted=true optimizer=dpsgd"),
        ("Equinox", "evaluate.average=ema"),
    ],
)
def test_a_mask_trains_as_with_a_large_number_and_is_saved(tmp_path, name, more):
    finite, infinite = (train(name, tmp_path, more, f"model.how={how}") for how in ("finite", "full"))
    assert (infinite.status, infinite.info["warnings"]) == ("done", finite.info["warnings"])
    np.testing.assert_allclose(infinite.evals["loss"], finite.evals["loss"], rtol=1e-5)
    images = np.random.default_rng(0).integers(0, 17, (3, 8, 8))
    np.testing.assert_allclose(infinite.predict_proba(images), finite.predict_proba(images), rtol=1e-4)
    for arrays in (np.load(infinite.folder / "model.npz"), load_file(infinite.export())):
        masks = [array for key, array in arrays.items() if key.endswith("mask")]
        assert masks
        assert all(np.array_equal(np.isneginf(mask), FORBIDDEN) for mask in masks)


@pytest.mark.slow
def test_a_number_that_stands_for_infinity_does_not_overflow_a_norm(tmp_path):
    run = train("Equinox", tmp_path, "model.how=huge")
    assert run.status == "done"
    np.testing.assert_array_equal(run.params["mask"], make_mask("huge"))


@pytest.mark.slow
def test_the_finite_entries_of_a_parameter_train_and_a_run_starts_from_them(tmp_path):
    run = train("Equinox", tmp_path, "model.is_trained=true name=first")
    assert np.abs(run.params["mask"][1:, 0]).min() > 0
    rounded = {**np.load(run.folder / "model.npz")}
    rounded["head/bias"] = np.nextafter(rounded["head/bias"], 1)
    np.savez(run.folder / "model.npz", **rounded)
    assert main(["replay", str(run.folder), "--tolerance", "1e-4"]) == 0

    again = train("Equinox", tmp_path, f"model.is_trained=true init_from={run.export()}")
    assert again.status == "done"
    losses = [each.evals.query("split == 'validation'")["loss"] for each in (run, again)]
    assert losses[1].iloc[0] == pytest.approx(losses[0].iloc[-1], rel=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "value"), [("mask", np.nan), ("head/weight", np.inf)])
def test_other_values_that_are_not_finite_are_still_refused(name, value):
    task = build("Equinox")
    arrays = {key: np.zeros(leaf.shape) for key, leaf in task.initial[0].items()}
    arrays[name][0, 0] = value
    with pytest.raises(ValueError, match=f"{name} holds other values than finite numbers"):
        weights.fitted(arrays, task)


class Encoded(nnx.Module):
    def __init__(self, rngs):
        self.block = Block(jax.random.normal(rngs(), (8, 8)))
        self.tables = nnx.List([jnp.sin(jnp.arange(8.0))])
        self.head = nnx.Linear(64, 10, rngs=rngs)

    def __call__(self, x):
        assert not isinstance(self.tables[0], nnx.Variable)
        return self.head(self.block(x + self.tables[0]))


class Remembering(Encoded):
    def __call__(self, x):
        self.last = super().__call__(x)
        return self.last


@pytest.mark.slow
def test_plain_arrays_stay_plain_and_give_the_outputs_of_flax():
    task, key = build("Encoded"), jax.random.key(1)
    x = np.random.default_rng(0).normal(size=(3, 8, 8)).astype(np.float32)
    params, state = jax.jit(task.init)(key)
    assert params.keys() == {"head"}
    outputs, after = jax.jit(task.forward)(params, state, (x,), key)
    np.testing.assert_allclose(outputs, nnx.jit(Encoded.__call__)(Encoded(nnx.Rngs(key)), x), atol=1e-5)
    assert jax.tree.structure(after) == jax.tree.structure(state)


@pytest.mark.slow
def test_state_that_only_a_call_creates_is_refused(tmp_path):
    with pytest.raises(ConfigError, match=r"changes the model state: .*'last'.*store no activations"):
        distopt.run(f"{SHORT} model={__name__}:Remembering", output=tmp_path)

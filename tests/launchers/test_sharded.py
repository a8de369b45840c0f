"""Workers divided over devices, and a GPT divided into stages, compute what one device does."""

import jax
import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers import sim
from distopt.models.gpt import restacked
from distopt.models.pipeline import bubble
from distopt.training.building import build
from distopt.training.plan import weights
from distopt.training.worker import devices
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.worker_programs import Replica
from distopt.trees import named, paths
from tests.launchers.checkpointed import FAILING, train
from tests.launchers.four_devices import four_devices

FLEET = ["model=logistic", "local=momentum", "workers=7", "stop.updates=16", "evaluate.every=8", "checkpoint.every=8"]
GPT = ["model=gpt", "model.width=8", "model.heads=2", "dataset=pydoc", "dataset.context=4", "batch_size=8"]
PIPELINE = ["model.sharding=pipeline", "launcher.devices_per_worker=2"]


@pytest.fixture(scope="module")
def there():
    with four_devices() as call:
        yield call


def built(*words):
    return build(validate(compose(["launcher=sim", *words])))


def assert_close(one, other, tolerance=1e-5):
    assert one.keys() == other.keys()
    for name, array in one.items():
        np.testing.assert_allclose(other[name], array, rtol=0, atol=tolerance, err_msg=name)


@pytest.mark.slow
@pytest.mark.parametrize(
    "words", [["optimizer=gem", *FAILING], ["optimizer=scaffold", "local=sgd", "workers=14", "clients.share=0.5"]]
)
def test_divided_workers_agree_with_one_device_hold_less_and_resume(there, words):
    one, four = [*FLEET, *words, "launcher.width=4"], [*FLEET, *words, "launcher.devices=4"]
    (rows, _, _, whole), (found, _, taken, divided) = there(train, one), there(train, four)
    assert_close(whole.center, divided.center)
    assert [(row["worker"], row["staleness"]) for row in found] == [(row["worker"], row["staleness"]) for row in rows]
    assert 7 * divided.details["worker_bytes_per_device"] == 2 * whole.details["worker_bytes_per_device"]
    checkpoint = taken[0][2]
    assert_close(divided.center, there(train, four, checkpoint)[3].center, tolerance=0)
    assert_close(divided.center, there(train, one, checkpoint)[3].center)


def test_devices_that_are_missing_are_told():
    with pytest.raises(ConfigError, match=r"launcher.devices=64: JAX has \d+ here"):
        sim.check(built("launcher.devices=64"))


def window(words):
    """Return the parameters after a window, and the shapes of the first device's share of the layers' state."""
    replica = Replica(experiment := built(*GPT, "local=momentum", "optimizer.window=2", *words))
    flight = replica.compute_window(replica.start(), Itinerary(experiment, 0).next())
    state = flight.window.end, flight.local, flight.message
    leaves = [leaf for name, leaf in zip(paths(state), jax.tree.leaves(state), strict=True) if "layers/" in name]
    return named(flight.window.end), {len(leaf.addressable_data(0)) for leaf in leaves}


@pytest.mark.slow
@pytest.mark.parametrize("layers", [2, 7])  # the second are scanned, and make unequal stages
def test_a_pipeline_takes_the_steps_of_one_device_also_with_dropout(there, layers):
    words = [f"model.layers={layers}", "micro_batch_size=2", "model.dropout=0.2", "local.learning_rate=0.1"]
    (whole, _), (staged, held) = there(window, words), there(window, [*words, *PIPELINE])
    assert_close(whole, restacked(staged))
    assert layers % 2 or held == {layers // 2}


@pytest.mark.slow
def test_weights_pass_between_a_pipeline_and_one_device():
    plain, staged = built(*GPT).problem.model, built(*GPT, *PIPELINE).problem.model
    rng = np.random.default_rng(0)
    arrays = named(jax.tree.map(lambda leaf: rng.random(leaf.shape, np.float32), plain.initial[0]))
    stacked = weights.fitted(arrays, staged)
    np.testing.assert_array_equal(stacked["layers/Dense_0/kernel"][1], arrays["layer1/Dense_0/kernel"])
    assert_close(arrays, weights.fitted(stacked, plain), tolerance=0)


@pytest.mark.parametrize(
    ("words", "idle", "warning"),
    [
        (["micro_batch_size=2"], 1 / 5, "[]"),
        ([], 1 / 2, "idle for 50 % of each step; set micro_batch_size=4 or less"),
        (["micro_batch_size=2", "model.layers=3"], 1 - 4 / 5 * 3 / 4, "does not divide into 2 equal stages"),
    ],
)
def test_the_bubble_follows_from_stages_and_micro_batches(words, idle, warning):
    experiment = built(*GPT, *PIPELINE, *words)
    assert bubble(experiment.config) == pytest.approx(idle)
    assert warning in str(devices.warnings(experiment))


@pytest.mark.slow
def test_other_models_and_more_stages_than_layers_are_refused():
    with pytest.raises(ConfigError, match=r"for model=mlp set model.sharding to none, fsdp or tensor"):
        built(*PIPELINE)
    with pytest.raises(ConfigError, match=r"devices_per_worker=2 makes more stages than model.layers=1"):
        built(*GPT, *PIPELINE, "model.layers=1")

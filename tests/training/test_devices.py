"""Which part of each array lies on each device is a function of its shape; what does not divide is told."""

from typing import Any

import jax
import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers.inprocess.vectorized.run import unsupported
from distopt.launchers.ray.hosts.layout import layout
from distopt.system.gpus import build_environment
from distopt.training.plan.experiment import Experiment
from distopt.training.worker import devices
from distopt.training.worker.devices import partition, split
from tests.small import blobs, experiment

GPT_SHAPES = {"wide": (64, 256), "narrow": (256, 64), "square": (64, 64), "layers": (8, 64, 192), "rows": (1000, 64)}


def over(k: int, sharding: str, hidden: tuple[int, ...] = (64, 64), **options: Any) -> Experiment:
    model = {"name": "mlp", "hidden": list(hidden), "sharding": sharding}
    made = experiment("downpour", model=model, data=blobs(), **options)
    launcher = {**made.config["launcher"], "devices_per_worker": k}
    return made.with_settings({"launcher": launcher})


@pytest.mark.parametrize(
    ("sharding", "axes"),
    [
        ("none", dict.fromkeys(GPT_SHAPES)),
        ("fsdp", {"wide": 1, "narrow": 0, "square": 0, "layers": 2, "rows": 0}),
        ("tensor", {"wide": 1, "narrow": 0, "square": 0, "layers": 2, "rows": 0}),
    ],
)
def test_a_large_array_is_split_along_its_long_axis(sharding: str, axes: dict[str, int | None]) -> None:
    assert {name: split(shape, 4, sharding) for name, shape in GPT_SHAPES.items()} == axes


def test_only_axes_that_divide_are_split_and_tensor_takes_those_of_inputs_and_outputs() -> None:
    assert split((300, 64), 8, "fsdp") == 1  # 8 does not divide 300
    assert split((300, 65), 8, "fsdp") is None
    assert (split((64, 40, 40), 4, "fsdp"), split((64, 40, 40), 4, "tensor")) == (0, 1)
    assert split((64, 41, 41), 4, "tensor") is None  # the axis that divides is neither
    assert split((32, 32), 2, "fsdp") is None  # 1,024 numbers are few
    assert split((), 2, "fsdp") is None
    assert split((64, 64), 1, "fsdp") is None


def test_bytes_of_the_parts_of_an_array_are_those_of_the_array() -> None:
    tree = {"a": np.zeros((64, 63), np.float32), "b": np.zeros(7, np.float32), "c": np.zeros((63, 63), np.float32)}
    a, b, c = partition(tree, 4, "fsdp")
    assert (a.name, a.axis, 4 * a.bytes) == ("a", 0, 64 * 63 * 4)
    assert (b.axis, b.bytes, b.why) == (None, 28, "small")
    assert (c.axis, c.bytes, c.why) == (None, 63 * 63 * 4, "no axis divides by 4")


def test_moments_lie_as_the_parameters_do() -> None:
    made = over(4, "fsdp")
    params, _ = jax.eval_shape(made.problem.model.init, jax.random.key(0))
    found = devices.describe_placement(made)
    moments = jax.tree.leaves(jax.eval_shape(made.method.local.init, params))
    assert found["parameter_bytes"] == sum(part["bytes"] for part in found["arrays"])
    assert found["local_bytes"] == sum(part.bytes for part in partition(moments, 4, "fsdp"))
    assert [part["axis"] for part in found["arrays"]] == [None, None, None, 0, None, None]


@pytest.mark.parametrize(
    ("k", "sharding", "hidden", "words"),
    [
        (2, "fsdp", (64, 64), []),
        (1, "none", (64, 64), []),
        (1, "fsdp", (64, 64), ["model.sharding=fsdp: set launcher.devices_per_worker=2 or more"]),
        (2, "fsdp", (4,), ["model.sharding=fsdp: no array has more than 1024 numbers, so none is split"]),
        (3, "tensor", (64, 64), ["no axis divides by 3, so every device has a whole copy of Dense_1/kernel [64, 64]"]),
        (3, "none", (64, 64), ["batch_size=4 does not divide by 3: every device computes whole batches"]),
    ],
)
def test_what_does_not_divide_is_told(k: int, sharding: str, hidden: tuple[int, ...], words: list[str]) -> None:
    found = devices.warnings(over(k, sharding, hidden, batch_size=4))
    assert len(found) == len(words)
    assert all(word in line for word, line in zip(words, found, strict=True))


def test_only_one_device_has_the_vectorized_engine() -> None:
    assert unsupported(over(1, "none")) is None
    assert "several devices" in str(unsupported(over(2, "none")))


@pytest.mark.parametrize(
    ("override", "words"),
    [
        ("launcher.devices_per_worker=0", "launcher.devices_per_worker=0 must be a whole number from 1 to 64"),
        ("launcher.devices_per_worker=65", "launcher.devices_per_worker=65 must be a whole number from 1 to 64"),
        ("model.sharding=both", "model.sharding=both must be one of none, fsdp, tensor, pipeline"),
    ],
)
def test_settings_out_of_range_are_refused(override: str, words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        validate(compose([override]))


def test_an_actor_hosts_one_worker_and_has_its_devices() -> None:
    planned = layout(over(2, "none", workers=3), 8, None)
    assert (planned.hosted, planned.gpus) == ([[0], [1], [2]], 0)
    assert build_environment(1, 0, 2)["JAX_NUM_CPU_DEVICES"] == "2"
    assert not {"JAX_NUM_CPU_DEVICES"} & (build_environment(1, 2, 2) | build_environment(1, 0)).keys()


@pytest.mark.parametrize(
    ("settings", "cpus", "words"),
    [
        ({"workers_per_actor": 2}, 8, "launcher.workers_per_actor=2: workers that share devices could deadlock"),
        ({"gpus_per_actor": 0.5}, 8, "launcher.gpus_per_actor=0.5: an actor needs a GPU for each device"),
        ({}, 2, "3 workers in 3 actors need 3 CPU, there are 2 CPU: lower workers, launcher.cpus_per_actor or"),
    ],
)
def test_actors_that_cannot_have_these_devices_are_refused(settings: dict[str, Any], cpus: int, words: str) -> None:
    made = over(2, "none", workers=3)
    launcher = {**made.config["launcher"], **settings}
    with pytest.raises(ConfigError, match=words):
        layout(made.with_settings({"launcher": launcher}), cpus, None)

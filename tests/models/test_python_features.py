"""Users' files may use what Python offers: annotations that only a type checker can resolve, and child processes."""

import pytest

from distopt.config import compose, validate
from distopt.training.building import build

CHECKED = """
from typing import TYPE_CHECKING

import jax.numpy as jnp
import optax

from distopt.adapters.plain import plain_task
from distopt.optimizers.fedavg import fedavg

if TYPE_CHECKING:
    from collections.abc import Sequence

    from distopt.rules import DistributedOptimizer


def net(*, shape: Sequence[int], classes: int):
    return plain_task(lambda key: {"w": jnp.zeros((64, classes))}, lambda p, x: x.reshape(-1, 64) @ p["w"], shape)


def method(sizes: Sequence[int] = (1, 2)) -> DistributedOptimizer:
    return fedavg()


def inner(learning_rate: float = 0.25, sizes: Sequence[int] = (1, 2)) -> optax.GradientTransformation:
    return optax.sgd(learning_rate)
"""
PARALLEL = """
import multiprocessing
from concurrent.futures import ProcessPoolExecutor

import numpy as np
from beside import double


def square(number):
    return number**2


def data():
    with ProcessPoolExecutor(1, multiprocessing.get_context("forkserver")) as pool:
        values = list(pool.map(square, pool.map(double, range(40))))
    return [(np.float32([value]), value % 3) for value in values]
"""
NESTED = """
from typing import Any

import flax.linen as nn


class Net(nn.Module):
    options: Any

    @nn.compact
    def __call__(self, x):
        return nn.Dense(10)(nn.Dense(self.options.data.width, name="hidden")(x.reshape(len(x), -1)))
"""


def build_with(overrides):
    return build(validate(compose(f"launcher=sim workers=1 batch_size=4 {overrides}")))


@pytest.mark.slow
def test_annotations_may_name_what_only_a_type_checker_imports(tmp_path):
    (file := tmp_path / "checked.py").write_text(CHECKED)
    experiment = build_with(f"model={file}:net optimizer={file} local={file}:inner")
    assert experiment.config["optimizer"]["name"] == f"{file}:method"
    assert experiment.config["local"]["learning_rate"] == 0.25
    assert experiment.problem.parameters == 640


@pytest.mark.slow
def test_a_child_process_imports_a_file_and_the_modules_beside_it(tmp_path):
    (tmp_path / "parallel.py").write_text(PARALLEL)
    (tmp_path / "beside.py").write_text("def double(number):\n    return 2 * number\n")
    data = build_with(f"dataset={tmp_path}/parallel.py:data").problem.dataset
    assert {*data.train[0][:].ravel(), *data.validation[0][:].ravel()} == {4 * number**2 for number in range(40)}


@pytest.mark.slow
def test_a_linen_module_reads_the_entries_of_a_mapping_as_attributes(tmp_path):
    (tmp_path / "nested.py").write_text(NESTED)
    task = build_with(f"model={tmp_path}/nested.py:Net model.options.data.width=24").problem.model
    assert task.initial[0]["hidden"]["kernel"].shape == (64, 24)

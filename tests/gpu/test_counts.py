"""What the branches for GPUs compute, counted on a CPU: no more than the method needs."""

import math
from collections import OrderedDict

import jax
import numpy as np
import pytest
from jax.extend.core import jaxprs_in_params

import distopt
from distopt.config import compose, validate
from distopt.launchers.inprocess.vectorized.pool import split_exactly
from distopt.models.convolution import Conv
from distopt.optimizers.parts import neighbours
from distopt.optimizers.robust import folds, sorting
from distopt.training.building import build
from distopt.training.evaluation.splits import make_chunks
from distopt.training.plan import flops, program_cache
from distopt.training.worker import worker
from distopt.training.worker.devices import make_value_and_grad
from tests.launchers.four_devices import four_devices

SMALL = "launcher=sim model=logistic local=sgd steps=25 evaluate.points=1"


@pytest.fixture
def on_gpu(monkeypatch):
    monkeypatch.setattr(jax, "default_backend", lambda: "gpu")
    monkeypatch.setattr(program_cache, "_programs", OrderedDict())


def count_gradients(overrides, folder):
    """Return how many gradients a GPU computes in a run, and the run's commits."""
    losses = []

    def make_counting(*arguments):
        def differentiate(*inputs):
            results = make_value_and_grad(*arguments)(*inputs)
            jax.debug.callback(losses.append, results[0][0])  # under vmap, once for each row
            return results

        return differentiate

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(jax, "default_backend", lambda: "gpu")
        patch.setattr(program_cache, "_programs", OrderedDict())
        patch.setattr(worker, "make_value_and_grad", make_counting)
        run = distopt.run(SMALL, overrides, output=folder)
    jax.effects_barrier()
    assert run.finished, run.info["reason"]
    return len(losses), run.commits


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "warm_up"),
    [
        ("optimizer=diloco workers=2 launcher.width=1", 1),
        ("optimizer=synchronous workers=2", 0),
        ("optimizer=diloco workers=9", 0),
        ("optimizer=adag workers=5 cluster=stragglers budget=per_worker", 0),  # a shared one ends amid windows
        ("optimizer=zealous workers=5 cluster=heterogeneous budget=per_worker", 0),
    ],
)
def test_a_simulation_computes_each_step_once(overrides, warm_up, tmp_path):
    computed, commits = count_gradients(overrides, tmp_path)
    assert computed == commits["steps"].sum() + warm_up


@pytest.mark.slow
@pytest.mark.threads
def test_real_workers_compute_each_step_once(tmp_path):
    computed, _ = count_gradients("launcher=ray optimizer=adag workers=2 budget=per_worker", tmp_path)
    assert computed == 2 * (25 + 1), "each actor warms up with one step"


@pytest.mark.slow
def test_a_gpu_with_fewer_workers_than_another_repeats_none(tmp_path):
    overrides = "optimizer=diloco workers=5"
    with four_devices() as call:
        computed, commits = call(count_gradients, f"{overrides} launcher.devices=2", tmp_path)
    assert computed == 5 * 25
    one_by_one = distopt.run(SMALL, overrides, "launcher.width=1", output=tmp_path)
    np.testing.assert_allclose(commits["loss"], one_by_one.commits["loss"], rtol=1e-5)


def test_batches_without_padding_have_few_sizes():
    assert [size for _, size in split_exactly([list(range(31))], 12)] == [12, 12, 4, 2, 1]
    batches = [("".join(items), size) for items, size in split_exactly([list("abcde"), list("xyz"), []], 4)]
    assert batches == [("abcd", 4), ("xy", 2), ("ez", 1)]


def count_results(jaxpr, primitive):
    """Return how many numbers the equations of one kind compute."""
    total = 0
    for equation in jaxpr.eqns:
        nested = sum(count_results(inner, primitive) for inner in jaxprs_in_params(equation.params))
        total += equation.params.get("length", 1) * nested
        total += math.prod(equation.outvars[0].aval.shape) if equation.primitive.name == primitive else 0
    return total


def test_gossip_weighs_each_heard_number_once(on_gpu):
    messages, rows, weights = np.ones((8, 100)), np.zeros((8, 3), int), np.ones((8, 3))
    traced = jax.make_jaxpr(lambda *given: neighbours._mix_rows(neighbours.weighted, *given))(messages, rows, weights)
    assert count_results(traced, "mul") == 8 * 3 * 100


def test_robust_aggregation_sorts_and_multiplies_no_padding(on_gpu):
    workers, size = sorting.UNROLLED + 1, folds.BLOCK + 1
    messages = np.ones((workers, size))
    assert count_results(jax.make_jaxpr(lambda x: sorting.trim_and_average(x, 1))(messages), "sort") == messages.size
    assert flops.operations(jax.make_jaxpr(folds._products)(messages, messages[0])) == 2 * workers**2 * size


@pytest.mark.parametrize("stride", [1, 2])
def test_a_convolution_computes_only_the_pixels_of_its_result(on_gpu, stride):
    layer, images = Conv(features=5, stride=stride), np.ones((2, 8, 8, 1), np.float32)
    traced = jax.make_jaxpr(layer.apply)(jax.eval_shape(layer.init, jax.random.key(0), images), images)
    assert count_results(traced, "conv_general_dilated") == 2 * (8 // stride) ** 2 * 5


@pytest.mark.slow
@pytest.mark.parametrize(
    ("backend", "overrides", "size"),
    [
        ("gpu", "", 24),
        ("gpu", "micro_batch_size=12", 12),
        ("gpu", "micro_batch_size=2", 4),
        ("gpu", "launcher.devices_per_worker=2", 12),
        ("gpu", "optimizer=ensemble workers=3", 8),
        ("cpu", "", 4),
    ],
)
def test_a_gpu_evaluates_as_many_samples_at_once_as_it_trains_on(monkeypatch, backend, overrides, size):
    experiment = build(validate(compose(f"model=logistic batch_size=24 {overrides}")))
    experiment = experiment.with_problem(model=experiment.problem.model._replace(at_once=4))
    monkeypatch.setattr(jax, "default_backend", lambda: backend)
    features, _ = next(iter(make_chunks(experiment.problem.dataset.validation, experiment, resident=False)))
    assert len(features) == size

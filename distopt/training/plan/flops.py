"""Floating-point operations of a local step, and the rate of the device in matrix products."""

import math
import statistics
import time
from collections.abc import Callable
from functools import cache
from typing import Any

import jax
import numpy as np
from jax.extend.core import jaxprs_in_params

from distopt.system.compiler import choose_hasty_options
from distopt.system.extras import optional
from distopt.system.gpus import read_other_device
from distopt.tasks import tracing
from distopt.tasks.accumulation import value_and_grad
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.kernels import rewritten
from distopt.training.plan.program_cache import shared
from distopt.training.plan.teacher import batch_shapes

SIZE, LARGE = 768, 8192  # of the matrices that are multiplied: on a CPU, and on devices that small ones do not fill
REPEATS = 7


def step_flops(experiment: Experiment) -> int:
    """Return the operations in matrix products and convolutions of a local step, the same on every device.

    A product (m, k) × (k, n) counts 2 m k n. What else a step does is left out, as it is bound by memory; so a model
    without matrix products has 0. Recomputation counts where a user's model asks for it, not where distopt chooses it.
    """
    if eager := experiment.problem.model.backend.observed:
        return experiment.budget.batch_size * eager.train_flops

    def count() -> tuple[int]:
        with tracing.trace_portably():
            return (operations(_gradient(experiment).jaxpr.jaxpr),)

    return int(shared(experiment, f"flops of {_batch(experiment)}", count, on=experiment.problem.model)[0])


def forward_flops(experiment: Experiment) -> int:
    """Return the operations of evaluating one sample; 0 if the model cannot be traced, which `shape_check` tells."""
    task = experiment.problem.model
    if task.backend.observed:
        return task.backend.observed.eval_flops

    def count() -> tuple[int]:
        try:
            like = *task.initial, batch_shapes(experiment.problem.dataset, 1)
            with tracing.trace_portably():
                traced = jax.make_jaxpr(lambda p, state, batch: task.forward(p, state, batch, None))(*like)
            return (operations(traced.jaxpr),)
        except Exception:  # models from other packages may raise anything
            return (0,)

    return int(shared(experiment, "flops of a sample", count, on=task)[0])


def step_bytes(experiment: Experiment) -> int:
    """Return the memory that the gradient of one batch needs, activations included, by XLA's analysis."""

    def analyse() -> tuple[int]:
        options = choose_hasty_options()  # it changes no buffer
        found = _gradient(experiment, rewritten).lower().compile(options).memory_analysis()
        return (found.temp_size_in_bytes + found.output_size_in_bytes,)

    name = f"bytes of {_batch(experiment)} on {jax.default_backend()}"
    return int(shared(experiment, name, analyse, on=experiment.problem.model)[0])


def _batch(experiment: Experiment) -> str:
    return f"a batch of {experiment.budget.batch_size} in parts of {experiment.spec.inputs.micro_batch_size}"


def gradient(experiment: Experiment, rewrite: Callable[[Any], Any] = rewritten) -> tuple[Callable[..., Any], tuple]:
    """Return the value and gradient of a batch as a function, and the shapes of its arguments; the first is frozen."""
    task, micro = experiment.problem.model, experiment.spec.inputs.micro_batch_size

    # No array is made: nothing may compute before the launcher has begun.
    key, frozen = jax.eval_shape(lambda: jax.random.key(0)), task.backend.frozen
    like = frozen, *task.initial, batch_shapes(experiment.problem.dataset, experiment.budget.batch_size), key
    return rewrite(lambda frozen, *given: value_and_grad(task.holding(frozen), micro)(*given)), like


def _gradient(experiment: Experiment, rewrite: Callable[[Any], Any] = lambda function: function) -> Any:
    function, like = gradient(experiment, rewrite)
    return jax.jit(function).trace(*like)


def operations(jaxpr: Any) -> int:
    """Return the operations of a traced function, with those of the functions that it calls."""
    total = 0
    for equation in jaxpr.eqns:
        times = equation.params.get("length", 1) if equation.primitive.name == "scan" else 1
        total += times * sum(map(operations, jaxprs_in_params(equation.params)))
        total += count_product(equation)
    return total


def count_product(equation: Any) -> int:
    """Return the operations of a matrix product or a convolution; 0 of any other equation."""
    if equation.primitive.name == "dot_general":
        (contracted, _), _ = equation.params["dimension_numbers"]
        left = equation.invars[0].aval.shape
        return int(2 * math.prod(equation.outvars[0].aval.shape) * math.prod(left[i] for i in contracted))
    if equation.primitive.name == "conv_general_dilated":
        kernel, layout = equation.invars[1].aval.shape, equation.params["dimension_numbers"].rhs_spec
        return int(2 * math.prod(equation.outvars[0].aval.shape) * math.prod(kernel) // kernel[layout[0]])
    return 0


def product_rate() -> float:
    """Return the operations per second of this process in products of matrices, measured once.

    On GPUs products of float32 use TF32 unless `jax_default_matmul_precision` says otherwise, as those of a model do.
    The rate of an eager module's device is not measured, and is 0; so is one whose measurement fails.
    """
    with optional("no rate of matrix products"):
        return 0.0 if read_other_device() else _measure_products(jax.local_devices()[0])
    return 0.0


@cache
def _measure_products(device: Any) -> float:
    size = SIZE if device.platform == "cpu" else LARGE
    some = np.random.default_rng(0).standard_normal((SIZE, SIZE), np.float32)  # made here: nothing to compile
    a = jax.device_put(np.resize(some, (size, size)), device)
    product = jax.jit(lambda a: a @ a)
    product(a).block_until_ready()
    seconds = []
    for _ in range(REPEATS):
        began = time.perf_counter()
        product(a).block_until_ready()
        seconds.append(time.perf_counter() - began)
    return 2 * size**3 / statistics.median(seconds)

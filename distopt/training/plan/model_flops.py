"""Model FLOPs, as MFU defines them: what the forward and backward pass require, without what is computed again."""

import math
from collections.abc import Sequence
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
from jax.extend.core import Literal, jaxprs_in_params

from distopt.tasks import tracing
from distopt.tasks.scans import count_scan_operands
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.flops import count_product, gradient, step_flops
from distopt.training.plan.program_cache import shared


class Count(NamedTuple):
    """What a traced function and its gradient take."""

    flops: int
    trained: Sequence[bool]  # whether each result depends on weights that are trained


def count_model_flops(experiment: Experiment) -> int:
    """Return the operations in matrix products and convolutions that the gradient of one batch requires.

    A product of the forward pass counts once, and once more for each operand that needs a gradient. So a dense layer
    counts three times, but the first layer and a frozen one twice.
    """
    if experiment.problem.model.backend.observed:
        return step_flops(experiment)

    def count() -> tuple[int]:
        task, (_, (frozen, params, *rest)) = experiment.problem.model, gradient(experiment)
        traced = jax.make_jaxpr(lambda params, frozen, *rest: task.holding(frozen).loss(params, *rest))
        with tracing.trace_portably():
            jaxpr, weights = traced(params, frozen, *rest).jaxpr, len(jax.tree.leaves(params))
        return (count_passes(jaxpr, [i < weights for i in range(len(jaxpr.invars))]).flops,)

    return int(
        shared(
            experiment, f"model FLOPs of {experiment.budget.batch_size} samples", count, on=experiment.problem.model
        )[0]
    )


def count_passes(jaxpr: Any, trained_inputs: Sequence[bool]) -> Count:
    """Count the forward and backward pass of a traced function, given which of its arguments need a gradient."""
    trained = {variable for variable, needs in zip(jaxpr.invars, trained_inputs, strict=True) if needs}

    def is_trained(variable: Any) -> bool:
        return not isinstance(variable, Literal) and variable in trained

    flops = 0
    for equation in jaxpr.eqns:
        count = _count_equation(equation, [*map(is_trained, equation.invars)])
        flops += count.flops
        for result, needs in zip(equation.outvars, count.trained, strict=True):
            if needs and jnp.issubdtype(result.aval.dtype, jnp.inexact):
                trained.add(result)
    return Count(flops, [*map(is_trained, jaxpr.outvars)])


def _count_equation(equation: Any, operands: list[bool]) -> Count:
    name, results = equation.primitive.name, len(equation.outvars)
    if name == "stop_gradient":
        return Count(0, [False] * results)
    if name == "scan":
        return _count_scan(equation, operands)
    called = [*jaxprs_in_params(equation.params)]
    if name == "cond":
        branches = [count_passes(branch, operands[1:]) for branch in called]
        trained = [any(result) for result in zip(*(branch.trained for branch in branches), strict=True)]
        return Count(max(branch.flops for branch in branches), trained)
    if len(called) == 1 and (len(called[0].invars), len(called[0].outvars)) == (len(operands), results):
        return count_passes(called[0], operands)
    flops = sum(count_passes(function, [any(operands)] * len(function.invars)).flops for function in called)
    inserted_zeros = math.prod(equation.params.get("lhs_dilation", ()))  # by a transposed convolution
    return Count(flops + (1 + sum(operands)) * count_product(equation) // inserted_zeros, [any(operands)] * results)


def _count_scan(equation: Any, operands: list[bool]) -> Count:
    """Count a loop, in which a carried value needs a gradient as soon as it does in any iteration."""
    first, carried = count_scan_operands(equation)
    body = count_passes(equation.params["jaxpr"].jaxpr, operands)
    following = list(operands)
    for i in range(carried):
        following[first + i] |= body.trained[i]
    if following != operands:
        return _count_scan(equation, following)
    return Count(equation.params["length"] * body.flops, body.trained)

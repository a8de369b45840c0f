"""The arrays that evaluating a batch makes, found by tracing the model."""

import math
from functools import lru_cache
from typing import Any

import jax

from distopt.adapters.jaxprs import walk_equations
from distopt.rules import Params
from distopt.tasks import Batch, ModelState, Sums, Task
from distopt.trees import describe_rows


def measure_batch(task: Task, params: Params, state: ModelState, batch: Batch) -> Sums:
    """Return the sums over a batch in evaluation mode."""
    return task.measure(task.forward(params, state, batch, None)[0], batch)


def trace_evaluation(task: Task, samples: Batch, size: int) -> list[Any]:
    """Return the equations that evaluate a batch of `size` samples like these."""
    return _trace_batch(task, tuple(describe_rows(field, size) for field in samples))


def count_largest_activation(task: Task, samples: Batch, size: int) -> int | None:
    """Return the entries of the largest array in the evaluation of `size` samples; None if the model refuses them."""
    try:
        equations = trace_evaluation(task, samples, size)
    except Exception:  # the user's code may refuse a batch of this size in any way
        return None
    shapes = [getattr(variable.aval, "shape", ()) for equation in equations for variable in equation.outvars]
    shapes += [(size, *field.shape[1:]) for field in samples]
    untraced = size * task.backend.observed.activation_size if task.backend.observed else 0
    return int(max(untraced, *map(math.prod, shapes)))


@lru_cache(maxsize=8)
def _trace_batch(task: Task, batch: Batch) -> list[Any]:
    traced = jax.make_jaxpr(lambda *arguments: measure_batch(task, *arguments))(*task.initial, batch)
    return list(walk_equations(traced.jaxpr))

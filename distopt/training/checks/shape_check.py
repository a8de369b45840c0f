"""Checks before training, by tracing alone: models of other packages keep to shapes and dtypes."""

from typing import Any

import jax
import jax.numpy as jnp

from distopt import models
from distopt.errors import ConfigError
from distopt.models.outputs import LOSSES
from distopt.rules import Params
from distopt.system.files.untrusted import reason
from distopt.tasks import ModelState, Outputs, Sums
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.teacher import batch_shapes
from distopt.trees import name_of


def check(experiment: Experiment) -> None:
    """Trace one step, unless the model is packaged and so known to conform.

    Raises:
        ConfigError: it changes the shape or dtype of its state, its outputs do not fit the data, or tracing fails.
    """
    name, task, data = experiment.spec.inputs.model.name, experiment.problem.model, experiment.problem.dataset
    if data is None or name in models.TRAINABLE:
        return
    size, context = experiment.budget.batch_size, data.shape if data.kind == "tokens" else ()
    rows = batch_shapes(data, size)

    def trial(batch: Any, key: jax.Array) -> tuple[Params, ModelState, ModelState, Outputs, Sums]:
        params, state = task.init(key)
        outputs, after = task.forward(params, state, batch, key)
        return params, state, after, outputs, task.loss(params, state, batch, None)[1][1]

    try:
        params, state, after, outputs, sums = jax.eval_shape(lambda batch: trial(batch, jax.random.key(0)), rows)
    except Exception as error:  # models from other packages may raise anything
        raise ConfigError(f"model={name}: it cannot be traced ({reason(error)})") from error
    for path, leaf in jax.tree.leaves_with_path(params):
        if not jnp.issubdtype(leaf.dtype, jnp.floating):
            where = name_of(path)
            raise ConfigError(f"model={name}: its parameter {where} is {leaf.dtype}, which no step can change")
    if problem := difference(state, after):
        remedy = "create all state with the model, in its final shape, and store no activations"
        raise ConfigError(f"model={name}: it changes the model state: {problem}; {remedy}")
    expected = (size, *context, data.classes)
    if task.measure in LOSSES and getattr(outputs, "shape", None) != expected:
        raise ConfigError(f"model={name}: its outputs for a batch are {_told(outputs)}, the data need {expected}")
    if problem := difference(jax.eval_shape(task.no_sums), sums):
        raise ConfigError(f"model={name}: what it measures is not as its metrics say: {problem}")


def _told(outputs: Outputs) -> str:
    return str(outputs.shape) if hasattr(outputs, "shape") else str(jax.tree.structure(outputs))


def difference(expected: Any, found: Any) -> str | None:
    """Return how the leaves of a pytree differ in place, shape or dtype from what was expected; None if they do not."""
    have, want = str(jax.tree.structure(found)), str(jax.tree.structure(expected))
    if have != want:
        return f"{have} instead of {want}"
    for (path, leaf), other in zip(jax.tree.leaves_with_path(expected), jax.tree.leaves(found), strict=True):
        if (leaf.shape, leaf.dtype) != (other.shape, other.dtype):
            where = name_of(path)
            return f"{where or 'it'} is {other.dtype}{other.shape} instead of {leaf.dtype}{leaf.shape}"
    return None

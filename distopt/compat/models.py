"""The models of 0.1, pairs of an initializer and a loss, translated to tasks."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp

from distopt.rules import Params
from distopt.tasks import Batch, Key, ModelState, Outputs, Sums, Task, classes

Loss = tuple[jax.Array, tuple[ModelState, jax.Array]]


class Model(NamedTuple):
    """A function to minimize: `loss` returns `(loss, (model_state, accuracy))`, as means over the batch."""

    init: Callable[[jax.Array], tuple[Params, ModelState]]
    loss: Callable[[Params, ModelState, Batch, Key], Loss]
    minimum: tuple[float, ...] | None = None
    logits: Callable[[Params, ModelState, Any], jax.Array] | None = None


@dataclass(frozen=True)
class _TaskLoss:
    """The loss of a task, as a model has it."""

    task: Task

    def __call__(self, params: Params, state: ModelState, batch: Batch, key: Key) -> Loss:
        value, (state, sums) = self.task.loss(params, state, batch, key)
        return value, (state, self.task.measured(sums, jnp)["accuracy"])


def classifier(module: Any, shape: tuple[int, ...]) -> Model:
    """Wrap a Flax module that maps examples of `shape` to logits."""
    from distopt.adapters.linen import linen_task

    task = linen_task(module, shape)
    return Model(task.init, _TaskLoss(task), logits=lambda p, state, x: task.forward(p, state, (x, None), None)[0])


def as_task(model: Any) -> Any:
    """Return the task of a `Model`, and anything else as it is."""
    if not isinstance(model, Model):
        return model
    if isinstance(model.loss, _TaskLoss):
        return model.loss.task._replace(init=model.init)

    def forward(params: Params, state: ModelState, batch: Batch, key: Key) -> tuple[Outputs, ModelState]:
        loss, (after, accuracy) = model.loss(params, state, batch, key)
        logits = model.logits and model.logits(params, state, batch[0])  # compiled away unless an ensemble needs them
        return {"loss": loss, "accuracy": accuracy, "logits": logits}, after

    ways = tuple((prefix, partial(_combined, way)) for prefix, way in classes.COMBINE) if model.logits else ()
    return Task(model.init, forward, _measure, classes.METRICS, combine=ways, minimum=model.minimum)


def _combined(way: Callable[[jax.Array], jax.Array], members: Outputs) -> jax.Array:
    return way(members["logits"])


def _measure(outputs: Outputs, batch: Batch) -> Sums:
    if not isinstance(outputs, dict):  # the logits of an ensemble
        return classes.measure(outputs, batch)
    size = jnp.float32(len(batch[1]))
    return {name: (outputs[name] * size, size) for name in ("accuracy", "loss")}

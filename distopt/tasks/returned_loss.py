"""The task of a module that returns its loss beside its logits: it trains on that loss, and is measured as any other.

The loss passes through the model state. There the task's own loss is taken from it, so that as `Task.auxiliary` it
replaces that loss, while masked positions, label smoothing and a teacher still make their difference.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

import jax
import jax.numpy as jnp

from distopt.records import LOSS, Kind
from distopt.rules import Params
from distopt.tasks import Batch, Key, ModelState, Outputs, Task, tokens
from distopt.tasks.fields import Structure, of_batch

RETURNED_LOSS = "returned:loss"  # in the model state


def pass_labels(
    task: Task,
    call: Callable[[Params, ModelState, Any, Key], tuple[tuple[Outputs, Any], ModelState]],
    statistics: Callable[[Params, ModelState, Any], ModelState] | None,
    kind: Kind,
    structure: Structure,
) -> Task:
    """Return a task whose model is called with the pair (x, y), and returns its logits and its loss."""
    inputs, labels = structure.fields
    labels_dtype = jax.dtypes.canonicalize_dtype(labels.dtype)

    def read_pair(batch: Batch) -> tuple[jax.Array, jax.Array]:
        if kind == "tokens":
            return of_batch([batch[0].astype(jnp.int32)], kind)
        if len(batch) == 1 or batch[1] is None:  # as in a prediction
            return batch[0], jnp.zeros((len(batch[0]), *labels.shape), labels_dtype)
        return batch[0], batch[1].astype(labels_dtype)

    def select_own(state: ModelState) -> ModelState:
        return {name: value for name, value in state.items() if name != RETURNED_LOSS}

    def init(key: jax.Array) -> tuple[Params, ModelState]:
        params, state = task.init(key)
        return params, {**state, RETURNED_LOSS: jnp.zeros(())}

    def forward(params: Params, state: ModelState, batch: Batch, key: Key) -> tuple[Outputs, ModelState]:
        (logits, loss), after = call(params, select_own(state), read_pair(batch), key)
        return logits, state if key is None else {**after, RETURNED_LOSS: loss.astype(jnp.float32)}

    def refresh(params: Params, state: ModelState, batch: Batch) -> ModelState:
        assert statistics is not None
        return state | statistics(params, select_own(state), read_pair(batch))

    return task._replace(
        init=init,
        forward=forward,
        refresh=refresh if statistics else None,
        show=partial(tokens.write, forward, inputs.shape[0]) if kind == "tokens" else None,
        auxiliary=RETURNED_LOSS,
    )


def replace_task_loss(task: Task, kind: Kind) -> Task:
    """Return a task of `pass_labels` whose workers minimize the returned loss in place of the measured one."""

    def forward(params: Params, state: ModelState, batch: Batch, key: Key) -> tuple[Outputs, ModelState]:
        outputs, after = task.forward(params, state, batch, key)
        if key is None:
            return outputs, after
        unmasked = batch[:1] if kind == "tokens" else batch  # as the module has seen it
        total, weight = task.measure(outputs, unmasked)[LOSS.name]
        return outputs, after | {RETURNED_LOSS: after[RETURNED_LOSS] - total / weight}

    return task._replace(forward=forward)

"""Finds an index of the data that is out of range in a user's model. PyTorch raises an error there; JAX does not."""

from typing import Any

import jax
import jax.numpy as jnp
import numpy as np
from jax.experimental import checkify

from distopt import models
from distopt.datasets import Dataset
from distopt.tasks import Batch, Task
from distopt.training.plan.experiment import Experiment

SCANNED = 2**22  # tokens that are read at a time


def list_faults(experiment: Experiment) -> list[str]:
    """Return a fault if the largest integers of the data are out of range for a lookup of the model."""
    data, model = experiment.problem.dataset, experiment.problem.model
    if (
        data is None
        or data.sparse
        or model.backend.observed
        or not models.is_foreign(experiment.spec.inputs.model.name)
    ):
        return []
    if not (data.kind == "tokens" or model.reduction):
        return []
    largest = _make_largest_batch(data, data.classes - 1)
    if not any(array.dtype.kind in "iu" for array in largest):
        return []
    find_error = model.jit(_check_lookups)
    try:
        error = find_error(largest).get()
        if error and data.kind == "tokens":  # a text need not have its last token, as ASCII lacks most bytes
            error = find_error(_make_largest_batch(data, _find_largest_token(data))).get()
        is_deliberate = error and find_error(jax.tree.map(np.zeros_like, largest)).get()
    except Exception:  # checkify lacks rules for some primitives, and the model may be right all the same
        return []
    if not error or is_deliberate:
        return []
    source = f"the data have a vocabulary of {data.classes:,}" if data.kind == "tokens" else "on these data"
    return [
        f"an index is out of range ({source}; {error.rstrip('. ')}), which gives NaN or a wrong row where it occurs; "
        "enlarge the embedding"
    ]


def _find_largest_token(data: Dataset) -> int:
    largest = 0
    for blocks, *_ in filter(None, (data.train, data.validation)):
        rows = max(1, SCANNED // blocks.shape[1])
        for first in range(0, len(blocks), rows):
            largest = max(largest, int(blocks[first : first + rows].max()))
    return largest


def _make_largest_batch(data: Dataset, token: int) -> Batch:
    """Return two samples that have the largest value of each integer column, or one token everywhere."""
    batch: list[np.ndarray] = []
    for field in data.train:
        samples = np.array(field[np.zeros(2, int)])
        if data.kind == "tokens" and not batch:
            samples[...] = min(token, np.iinfo(samples.dtype).max)
        elif isinstance(field, np.ndarray) and field.dtype.kind in "iu":
            samples[...] = field.max(axis=0)
        batch.append(samples)
    return tuple(batch)


def _check_lookups(task: Task, batch: Batch) -> Any:
    """Return the first index out of range. The outputs are discarded, so that little else is computed."""
    params, state = jax.tree.map(jnp.zeros_like, task.initial)
    error, _ = checkify.checkify(lambda batch: task.forward(params, state, batch, None), checkify.index_checks)(batch)
    return error

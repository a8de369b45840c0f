"""A regression model that predicts its targets in their own units, although the data hold them standardized."""

from distopt.rules import Params
from distopt.tasks import Batch, Key, ModelState, Outputs, Task

UNITS = "units"  # the note of such a model


def standardize_outputs(task: Task, mean: float, scale: float) -> Task:
    """Return a task whose outputs are (f − mean) / scale for a model's f; one that takes labels gets their units."""

    def forward(params: Params, state: ModelState, batch: Batch, key: Key) -> tuple[Outputs, ModelState]:
        if len(batch) > 1 and batch[1] is not None:
            batch = batch[0], batch[1] * scale + mean
        outputs, state = task.forward(params, state, batch, key)
        return (outputs - mean) / scale, state

    return task._replace(forward=forward)

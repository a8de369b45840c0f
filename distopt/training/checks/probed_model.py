"""A user's model at its initial weights, as a function that probes call on real samples."""

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.datasets import Dataset
from distopt.datasets.dataset import take, whole
from distopt.settings import changed
from distopt.system.compiler import choose_hasty_options
from distopt.system.files import memory
from distopt.tasks import Batch, Task
from distopt.tasks.returned_loss import RETURNED_LOSS
from distopt.training.evaluation.splits import added_up
from distopt.training.plan import origin, weights
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.weights import Weights
from distopt.trees import tree_bytes

SAMPLES = 3  # of a batch: one with a neighbour on each side
TOLERANCE = 1e-4  # of the largest value; a smaller change may be rounding
ROUGH = 0.02  # the same in bfloat16
COPIES = 3  # of the parameters, for which a probe needs memory


class Findings(NamedTuple):
    """What a probe has shown of a model."""

    faults: Sequence[str] = ()  # proven, so that the run is refused; see `distopt.training.checks.faults`
    doubts: Sequence[str] = ()  # only warned of


def fits_in_memory(task: Task) -> bool:
    """Return whether a model can be probed here."""
    return COPIES * tree_bytes(task.initial[0]) <= memory.free()


def draw_batches(data: Dataset, count: int, size: int = SAMPLES) -> list[Batch]:
    """Return batches of training samples, always the same; they share none if there are enough."""
    rows = np.random.default_rng(0).choice(data.size, (count, size), replace=data.size < count * size)
    return [whole(take(data.train[:2], some)) for some in rows]


class ProbedModel:
    """Parameters that start at zero get some noise, as they hide whole layers.

    Args:
        task: the model.
        start: the weights that the run starts from.
    """

    def __init__(self, task: Task, start: Weights | None) -> None:
        self.task = task
        init, self._forward = _compile_programs(task)
        params, self._state = init(jax.random.key(0))
        if start:
            params, self._state = weights.applied(start, params, self._state)
        noise = np.random.default_rng(0).normal
        self._params = jax.tree.map(
            lambda a: a if np.asarray(a).any() else noise(0, 0.1, a.shape).astype(a.dtype), params
        )

    def compute_outputs(self, batch: Batch, seed: int | None = None) -> np.ndarray:
        """Return the outputs in evaluation mode, or with a seed those in training mode."""
        return self._call(self._params, batch, seed)

    def compute_shaken_outputs(self, batch: Batch, seed: int | None, scale: float, draw: int) -> np.ndarray:
        """Return the same with one draw of normal noise on all parameters."""
        noise = np.random.default_rng([1, draw]).normal
        shaken = jax.tree.map(lambda a: a + noise(0, scale, a.shape).astype(a.dtype), self._params)
        return self._call(shaken, batch, seed)

    def sum_objective(self, *parts: tuple[Batch, int | None]) -> float:
        """Return what workers minimize on some batches together, each with its seed as in `compute_outputs`."""
        task = self.task
        with jax.default_matmul_precision("highest"):
            sums = added_up(task.measure(self.compute_outputs(batch, seed), batch) for batch, seed in parts)
        total, weight = sums[task.objective]
        return float(total / task.divisor(weight))

    def compute_returned_loss(self, batch: Batch) -> float:
        """Return the loss that a module returns beside its logits in training mode."""
        outputs, state = self._forward(self._params, self._state, batch, jax.random.key(0))
        total, weight = self.task.measure(outputs, batch)[self.task.objective]
        return float(total / weight + state[RETURNED_LOSS])

    def _call(self, params: Any, batch: Batch, seed: int | None) -> np.ndarray:
        key = None if seed is None else jax.random.key(seed)
        return np.asarray(self._forward(params, self._state, batch, key)[0], np.float32)


def probe_model(experiment: Experiment, outputs: str | None = None) -> ProbedModel:
    """Return the model of a run without its teacher and label smoothing, perhaps with other `adapter.outputs`."""
    config = changed(experiment.config, {"adapter.outputs": outputs}) if outputs else experiment.config
    data, converted = experiment.problem.dataset, experiment.problem.model.backend.portable
    task = origin.task_of(config, origin.sizes_of(config, data, converted), converted)
    return ProbedModel(task, experiment.problem.weights)


@lru_cache(maxsize=4)
def _compile_programs(task: Task) -> tuple[Callable[..., Any], Callable[..., Any]]:
    """Return initialization and the forward pass, compiled once for all runs of a model."""
    init = jax.jit(task.init, compiler_options=choose_hasty_options())
    return init, task.jit(lambda task, *given: task.forward(*given), choose_hasty_options())

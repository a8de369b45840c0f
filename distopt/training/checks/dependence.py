"""What a model's output must not depend on: other samples of its batch, and tokens that it is to predict."""

import math

import jax
import jax.numpy as jnp
import numpy as np

from distopt.tasks import Batch, Task
from distopt.training.checks.probed_model import ROUGH, SAMPLES, TOLERANCE, Findings, ProbedModel
from distopt.training.evaluation.activations import trace_evaluation

REPEATS = 8  # of a batch, beyond which more change its statistics by less than `ROUGH`, also an unbiased variance
MIXES = (
    "in evaluation mode its output for a sample depends on the other samples of the batch; check the axis of each "
    "softmax and normalization, and batch_first=True of recurrent and attention layers"
)
USES_STATISTICS = (
    "in evaluation mode its output for a sample depends on the other samples, as with batch normalization without "
    "running statistics, so predictions vary with their batch"
)
LEAKS = (
    "is not causal: its output at a position depends on later tokens, which it is to predict, so its loss means "
    "nothing; give its attention a causal mask, and use no bidirectional layer"
)


def find_mixing(model: ProbedModel, batch: Batch, other: Batch) -> Findings:
    """Return a fault if samples change each other's outputs, or only a doubt if they do as in batch normalization."""
    outputs = model.compute_outputs(batch)
    among_others = jax.tree.map(lambda own, new: np.concatenate([new[:1], own[1:2], new[2:]]), batch, other)
    change = np.abs(model.compute_outputs(among_others)[1] - outputs[1]).max()
    if not change > _measure_rounding(outputs):
        return Findings()
    in_reverse = model.compute_outputs(jax.tree.map(lambda field: field[::-1].copy(), batch))
    follows_order = np.abs(in_reverse[1] - outputs[1]).max() > max(change / 10, _measure_rounding(outputs))
    if follows_order or _follows_batch_size(model, batch) or _multiplies_samples(model.task, batch):
        return Findings([MIXES])
    return Findings(doubts=[USES_STATISTICS])


def find_leak(model: ProbedModel, batch: Batch, vocabulary: int) -> Findings:
    """Return a fault if a language model's outputs change with later tokens."""
    outputs = model.compute_outputs(batch)
    blocks, cut = batch[0].astype(np.int32), outputs.shape[1] // 2 | 1  # odd, so that it divides a chunk
    blocks[:, cut:] = np.where(blocks[:, cut:] > 0, blocks[:, cut:] - 1, min(1, vocabulary - 1))
    varied = model.compute_outputs((blocks.astype(batch[0].dtype), *batch[1:]))
    return Findings([LEAKS] if np.abs(varied - outputs)[:, :cut].max() > _measure_rounding(outputs) else [])


def _measure_rounding(outputs: np.ndarray) -> float:
    """Return the largest change that may be rounding. The outputs tell whether they were computed in bfloat16."""
    is_rough = np.array_equal(outputs, outputs.astype(jnp.bfloat16).astype(outputs.dtype))
    return (ROUGH if is_rough else TOLERANCE) * float(np.abs(outputs[np.isfinite(outputs)]).max(initial=0))


def _follows_batch_size(model: ProbedModel, batch: Batch) -> bool:
    """Return whether repeating a batch changes its outputs, as a softmax over the samples does, and a mean does not."""

    def repeat_batch(times: int) -> np.ndarray:
        return model.compute_outputs(jax.tree.map(lambda field: np.concatenate([field] * times), batch))[:SAMPLES]

    times = max(1, min(REPEATS, model.task.at_once // (2 * SAMPLES)))
    fewer, more = repeat_batch(times), repeat_batch(2 * times)
    return bool(np.abs(more - fewer).max() > ROUGH * np.abs(fewer).max())


def _multiplies_samples(task: Task, batch: Batch) -> bool:
    """Return whether a matrix product sums over the samples, as attention does."""
    if task.backend.observed:
        return task.backend.observed.multiplies_samples

    def list_summed_sizes(size: int) -> list[int]:
        sizes = []
        for equation in trace_evaluation(task, batch, size):
            if equation.primitive.name == "dot_general":
                (axes, _), _ = equation.params["dimension_numbers"]
                sizes.append(math.prod(equation.invars[0].aval.shape[axis] for axis in axes))
        return sizes

    return list_summed_sizes(SAMPLES) != list_summed_sizes(2 * SAMPLES)

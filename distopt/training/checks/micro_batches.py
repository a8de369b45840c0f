"""Verifies on real samples that micro-batches leave a user's loss as it is on the whole batch."""

import math
from collections.abc import Sequence

import numpy as np

from distopt.datasets import Dataset
from distopt.datasets.dataset import take, whole
from distopt.datasets.examples import draw_rows
from distopt.tasks import Batch
from distopt.tasks.fields import EXAMPLES
from distopt.tasks.returned_loss import RETURNED_LOSS
from distopt.tasks.terms import WEIGHT
from distopt.training.checks.probed_model import ROUGH, TOLERANCE, Findings, ProbedModel, draw_batches, fits_in_memory
from distopt.training.evaluation.activations import trace_evaluation
from distopt.training.pipeline.statistics import list_running
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.teacher import batch_shapes

VERIFIED = 512  # samples
EAGER_TOLERANCE = 2e-3  # as PyTorch may compute parts of a module in bfloat16
SUMMED = 1.5  # growth of a loss with twice the samples from which it is nearer to a sum than to a mean
SEEDS = 16  # with which a loss must be the same to count as free of noise
FEWEST_DRAWS, SIGNIFICANT = 128, 5  # of a noisy gap, and the standard errors by which their mean must miss zero


def verify_micro_batches(experiment: Experiment) -> Findings:
    """Return a fault unless the loss of a batch is that of its combined halves, in evaluation and in training mode.

    Batch normalization takes each micro-batch alone, as in PyTorch, so with it only evaluation mode tells.
    """
    data, task, inputs = experiment.problem.dataset, experiment.problem.model, experiment.spec.inputs
    if data is None or inputs.pass_size == inputs.batch_size:
        return Findings()
    if not task.reduction and task.auxiliary != RETURNED_LOSS:
        return Findings()
    if not fits_in_memory(task):
        return Findings(doubts=["is too large to check here whether micro-batches change its loss"])
    if not task.reduction:
        return _verify_returned_mean(ProbedModel(task, experiment.problem.weights), data, inputs.pass_size)
    size = min(inputs.pass_size, EXAMPLES // 2)  # a mean over few samples hides less
    tolerance = EAGER_TOLERANCE if task.backend.observed else TOLERANCE
    if experiment.config["model"].get("precision") == "bf16":
        tolerance = ROUGH
    halving = _Halving(ProbedModel(task, experiment.problem.weights), data, size, tolerance)

    is_noisy = any(each.primitive.name == "random_bits" for each in trace_evaluation(task, data.train, size))
    difference = None if is_noisy else halving.compare_in_evaluation()
    if not (difference or list_running(task, batch_shapes(data, size))):
        difference = halving.compare_in_training()
    if not difference:
        return Findings()
    remedy = f'leave it out, or if the loss is a weighted mean, return what it divides by as "{WEIGHT}"'
    return Findings([f"micro_batch_size={inputs.pass_size} changes its training: {difference}; {remedy}"])


def _verify_returned_mean(model: ProbedModel, data: Dataset, micro_batch_size: int) -> Findings:
    """Return a fault if a returned loss is a sum. Its terms may depend on the batch, as those of experts do."""
    (batch,) = draw_batches(data, 1, 2)
    doubled = take(batch, np.array([0, 1, 0, 1]))
    once, twice = model.compute_returned_loss(batch), model.compute_returned_loss(doubled)
    if not twice > SUMMED * once > 0:
        return Findings()
    cause = "its loss is a sum over samples, and the losses of micro-batches are averaged"
    remedy = "leave it out, or return a mean"
    return Findings([f"micro_batch_size={micro_batch_size} changes its training: {cause}; {remedy}"])


class _Halving:
    """Compares the losses of batches with those of their halves of `size` samples, and describes a difference."""

    def __init__(self, model: ProbedModel, data: Dataset, size: int, tolerance: float) -> None:
        self._model, self._data, self._size, self._tolerance = model, data, size, tolerance
        of_each_key = [] if data.keys is None else np.unique(data.keys, return_index=True)[1][:VERIFIED].tolist()
        rows = [*dict.fromkeys([*of_each_key, *draw_rows(data.size, VERIFIED)])]
        self._rows = np.resize(rows, (max(2, math.ceil(len(rows) / (2 * size))), 2 * size))  # of each batch

    def compare_in_evaluation(self) -> str | None:
        for batch in map(self._read_batch, self._rows):
            together, apart = self._compute_losses(batch, [None] * 3)
            if self._differ(together, apart):
                return self._describe_losses(together, apart)
        return None

    def compare_in_training(self) -> str | None:
        for batch in map(self._read_batch, self._rows):
            together, apart = self._compute_losses(batch, [0] * 3)
            if not self._differ(together, apart):
                continue
            if all(self._compute_losses(batch, [seed] * 3) == (together, apart) for seed in range(1, SEEDS)):
                return f"in training mode {self._describe_losses(together, apart)}"
            return self._compare_on_average() if self._model.task.backend.observed else self._exchange_halves()
        return None

    def _exchange_halves(self) -> str | None:
        """Let two batches exchange their second halves. Each sample keeps its place, and so its noise."""
        size = self._size
        for one, other in zip(self._rows[::2], self._rows[1::2], strict=False):
            exchanged = np.concatenate([one[:size], other[size:]]), np.concatenate([other[:size], one[size:]])
            before = self._model.sum_objective(*((self._read_batch(rows), 0) for rows in (one, other)))
            after = self._model.sum_objective(*((self._read_batch(rows), 0) for rows in exchanged))
            if self._differ(before, after):
                losses = f"{before:.5g}, but {after:.5g} once they exchange their halves"
                return f"in training mode the loss of two batches of {2 * size} samples is {losses}"
        return None

    def _compare_on_average(self) -> str | None:
        """Look for a gap that noise does not explain. What an eager module draws may depend on all its samples."""
        draws = np.resize(self._rows, (max(FEWEST_DRAWS, len(self._rows)), 2 * self._size))
        losses = np.array(
            [self._compute_losses(self._read_batch(rows), range(3 * i, 3 * i + 3)) for i, rows in enumerate(draws)]
        )
        losses = losses[np.isfinite(losses).all(axis=1)]
        if len(losses) < FEWEST_DRAWS // 2:
            return None
        together, apart = losses.mean(axis=0)
        standard_error = np.diff(losses).std(ddof=1) / math.sqrt(len(losses))
        if self._differ(together, apart) and abs(together - apart) > SIGNIFICANT * standard_error:
            return f"in training mode and on average {self._describe_losses(together, apart)}"
        return None

    def _read_batch(self, rows: np.ndarray) -> Batch:
        return whole(take(self._data.train, rows))

    def _compute_losses(self, batch: Batch, seeds: Sequence[int | None]) -> tuple[float, float]:
        """Return the loss of a batch, and that of its halves; each of the three has its seed."""
        halves = take(batch, slice(self._size)), take(batch, slice(self._size, None))
        together = self._model.sum_objective((batch, seeds[0]))
        return together, self._model.sum_objective(*zip(halves, seeds[1:], strict=True))

    def _differ(self, one: float, other: float) -> bool:
        """Return whether two losses differ. One that is not finite, as of a half without labels, tells nothing."""
        are_finite = math.isfinite(one) and math.isfinite(other)
        return are_finite and not math.isclose(one, other, rel_tol=self._tolerance, abs_tol=TOLERANCE / 10)

    def _describe_losses(self, together: float, apart: float) -> str:
        return f"the loss of {2 * self._size} samples is {together:.5g}, but {apart:.5g} from their halves"

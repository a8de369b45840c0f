"""What the range of a model's outputs shows, whatever its weights: logits leave [0, 1], and take both signs."""

from collections.abc import Callable
from itertools import takewhile

import numpy as np

from distopt.adapters.settings import Adapter
from distopt.models.outputs import POSITIVE_CLASS
from distopt.tasks import Batch
from distopt.training.checks.probed_model import ProbedModel, draw_batches, fits_in_memory, probe_model
from distopt.training.plan.experiment import Experiment

SCALES = (4, 1, 0.3, 0.03) * 8  # of independent draws of noise on the weights; a deep network overflows at large ones
SLACK = 0.01  # by which rounding or an added constant may move a probability, or their sum
EVALUATION, TRAINING = None, 0  # as seeds of `ProbedModel.compute_outputs`
NORMALIZED = (
    "its outputs look like probabilities, and would get a second softmax or sigmoid; return logits, or return "
    "probabilities in training and evaluation alike and set adapter.outputs=probabilities"
)
UNNORMALIZED = "its outputs are no probabilities of its classes; return logits, and set adapter.outputs=auto"
NEGATIVE = (
    "its outputs are never positive, as after a logsigmoid, so as logits they predict no positive label; remove its "
    "last activation"
)


def hides_probabilities(experiment: Experiment) -> bool:
    """Return whether a model returns probabilities in both modes, although its last operation does not show that."""
    data, task = experiment.problem.dataset, experiment.problem.model
    is_open = Adapter.of(experiment.config).outputs == "auto" and "outputs" in dict(task.notes)
    if data is None or not is_open or not fits_in_memory(task):
        return False
    (batch,) = draw_batches(data, 1)
    try:
        if not _looks_normalized(probe_model(experiment), batch):
            return False
        bare = probe_model(experiment, outputs="logits")
        if _has_binary_outputs(experiment):
            return all(_is_bounded(bare, batch, mode) for mode in (EVALUATION, TRAINING))
        return all(_is_distribution(bare, batch, mode) for mode in (EVALUATION, TRAINING))
    except Exception:  # code of others may fail in any way, which the checks of the run report
        return False


def find_range_faults(experiment: Experiment, model: ProbedModel, batch: Batch) -> list[str]:
    """Return a fault if the outputs of a model are not what the run takes them for, and cannot be converted."""
    outputs = dict(model.task.notes).get("outputs")
    if outputs is None:  # regression
        return []
    if experiment.config["adapter"]["outputs"] == "probabilities":
        bare = probe_model(experiment, outputs="logits")
        return [] if _sample_while(_are_within_unit, bare, batch, EVALUATION) else [UNNORMALIZED]
    if Adapter.of(experiment.config).found_probabilities:
        return []
    if _looks_normalized(model, batch):
        will_be_mended = not experiment.spec.is_stored and hides_probabilities(experiment)
        return [] if will_be_mended else [NORMALIZED]
    is_binary_logit = outputs == "logits" and _has_binary_outputs(experiment)
    return [NEGATIVE] if is_binary_logit and _is_log_probability(model, batch) else []


def _has_binary_outputs(experiment: Experiment) -> bool:
    """Return whether each output answers a question of its own with yes or no."""
    data = experiment.problem.dataset
    return POSITIVE_CLASS in dict(experiment.problem.model.notes) or bool(data and data.kind == "labels")


def _looks_normalized(model: ProbedModel, batch: Batch) -> bool:
    """Return whether what the run takes for logits is bounded. A final softmax in evaluation may be one of two."""
    is_inverted = dict(model.task.notes)["outputs"] == "probabilities"
    modes = (EVALUATION, TRAINING) if is_inverted else (EVALUATION,)
    return any(_is_bounded(model, batch, mode) for mode in modes)


def _is_bounded(model: ProbedModel, batch: Batch, mode: int | None) -> bool:
    """Return whether the outputs stay within [0, 1]. Where some overflow, the others must show more than chance."""
    samples = _sample_while(_are_within_unit, model, batch, mode)
    if not np.any(samples):  # zeros alone are those of a closed gate
        return False
    finite = [outputs for outputs in samples if np.isfinite(outputs).all()]
    if len(finite) == len(samples) or _sum_to_one(samples[0]):
        return True
    return len(finite) > 2 and bool(np.min(finite) < 10 * SLACK and np.max(finite) > 1 - 10 * SLACK)


def _is_log_probability(model: ProbedModel, batch: Batch) -> bool:
    """Return whether the outputs vary, and come up to 0 without ever passing it."""
    samples = _sample_while(lambda outputs: not (outputs > 0).any(), model, batch, EVALUATION)
    finite = [outputs for outputs in samples if np.isfinite(outputs).all()]
    return len(finite) > len(SCALES) / 2 and bool(np.max(finite) > -SLACK and np.min(finite) < -1)


def _is_distribution(model: ProbedModel, batch: Batch, mode: int | None) -> bool:
    return _sum_to_one(model.compute_outputs(batch, mode)) and _is_bounded(model, batch, mode)


def _sample_while(
    holds: Callable[[np.ndarray], bool], model: ProbedModel, batch: Batch, mode: int | None
) -> list[np.ndarray]:
    """Return the model's own outputs at its weights and with each noise on them; none unless all have a property."""
    first = int(POSITIVE_CLASS in dict(model.task.notes))  # a single output is the second of two logits

    def sample(draw: int) -> np.ndarray:
        if not draw:
            return model.compute_outputs(batch, mode)[..., first:]
        return model.compute_shaken_outputs(batch, mode, SCALES[draw - 1], draw)[..., first:]

    samples = [*takewhile(holds, map(sample, range(1 + len(SCALES))))]
    return samples if len(samples) > len(SCALES) else []


def _are_within_unit(outputs: np.ndarray) -> bool:
    """Return whether no output is outside [0, 1]. NaN is not, as large weights may give it."""
    return not (np.abs(outputs - 0.5) > 0.5 + SLACK).any()


def _sum_to_one(outputs: np.ndarray) -> bool:
    return outputs.shape[-1] > 1 and bool(np.abs(outputs.sum(-1) - 1).max() < SLACK)

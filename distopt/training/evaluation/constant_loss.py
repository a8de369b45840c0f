"""The training loss of the best constant prediction, which a model must beat to have learnt anything."""

import math

import numpy as np

from distopt.datasets.constant import SCORERS, read_targets, select_targets
from distopt.training.evaluation.splits import choose_rows, count_evaluated_train
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.loading import derived

MOST_TARGETS = 1_000_000  # labels or tokens that are read of a split


def compute_constant_loss(experiment: Experiment) -> float | None:
    """Return the loss of the best constant prediction on the training samples that are evaluated.

    None if the task has no such prediction, if the loss is the user's own, or if reading labels would run user code.
    """
    data = experiment.problem.dataset
    if data is None or data.kind not in SCORERS or experiment.problem.model.reduction is not None:
        return None
    targets = select_targets(data.train, data.kind)
    if data.on_demand and not isinstance(targets, np.ndarray):
        return None
    targets_per_sample = math.prod(targets.shape[1:])
    most_samples = max(1, MOST_TARGETS // targets_per_sample)
    evaluated_samples = min(count_evaluated_train(experiment), most_samples)

    def score() -> float | None:
        train = read_targets(data.train, data.kind, choose_rows(data.size, most_samples))
        evaluated = read_targets(data.train, data.kind, choose_rows(data.size, evaluated_samples))
        if not train.size or not evaluated.size:
            return None
        return float(SCORERS[data.kind](train, evaluated, data.classes)["loss"])

    return derived(data, ("constant loss", evaluated_samples), score)

"""A loss that the author has written, where the run minimizes distopt's: trying it shows whether that matters."""

import inspect
from collections.abc import Mapping
from typing import Any

import jax
import numpy as np

from distopt import plugins
from distopt.adapters import binding
from distopt.datasets import Dataset
from distopt.models.probing import UNUSED_ARGUMENT
from distopt.schema.spelling import spell_remedy
from distopt.settings import changed
from distopt.tasks import Task
from distopt.training.checks.probed_model import TOLERANCE, Findings, ProbedModel, draw_batches, fits_in_memory
from distopt.training.plan import origin
from distopt.training.plan.experiment import Experiment

BATCHES, BATCH_SIZE = 8, 8


def find_unused_losses(experiment: Experiment) -> Findings:
    """Return a fault for each such loss that is another function than distopt's, and a doubt if it cannot be tried."""
    faults, doubts = [], []
    for settings, cause, remedy in _list_candidates(experiment):
        differs = _try_loss(experiment, settings)
        if differs:
            faults.append(f"{cause}, and differs from the loss that the run would minimize; {remedy}")
        elif differs is None:
            doubts.append(f"{cause}, so the run minimizes distopt's loss; {remedy}")
    return Findings(faults, doubts)


def _list_candidates(experiment: Experiment) -> list[tuple[dict[str, Any], str, str]]:
    """Return of each loss the settings that use it, what it is, and how the user chooses it."""
    task, choice = experiment.problem.model, experiment.spec.inputs.model
    if task.reduction or not (task.from_module or task.converted):  # a factory that returns a task has chosen its loss
        return []
    candidates: list[tuple[dict[str, Any], str, str]] = []
    if argument := dict(task.notes).get(UNUSED_ARGUMENT):
        cause = f"what it computes with its argument {argument} is not used"
        candidates.append(({"adapter.passes_labels": True}, cause, binding.FUNCTION))
    if file := plugins.file_of(choice.name):
        for name, it in vars(plugins.module_of(file[0], choice.label)).items():
            if "loss" in name and inspect.isfunction(it) and [*inspect.signature(it).parameters][1:2] == ["batch"]:
                named = f"{file[0]}:{name}"
                remedy = f"add {spell_remedy('model.loss', named)}"
                candidates.append(({"model.loss": named}, f"its file's {name} is not used", remedy))
    return candidates


def _try_loss(experiment: Experiment, settings: Mapping[str, Any]) -> bool | None:
    """Return whether a loss is more than a multiple of distopt's, at the same weights; None if that is unknown."""
    data, task = experiment.problem.dataset, experiment.problem.model
    if data is None or not fits_in_memory(task):
        return None
    afresh = changed(experiment.config, {"model.precision": "float32", "init_from": None})
    config = origin.pin_execution(afresh, "eager" if task.converted else None)  # which spares two conversions
    try:
        usual, own = (origin.task_of(each, origin.sizes_of(each, data)) for each in (config, changed(config, settings)))
        if _list_shapes(usual) != _list_shapes(own):
            return None
        start = origin.initial(config, usual)
        with usual.choose_backend():
            return _compare_losses(ProbedModel(usual, start), ProbedModel(own, start), data)
    except Exception:  # it may be the loss of another model, or no loss at all
        return None


def _list_shapes(task: Task) -> list[tuple[int, ...]]:
    return [leaf.shape for leaf in jax.tree.leaves(task.initial[0])]


def _compare_losses(usual: ProbedModel, own: ProbedModel, data: Dataset) -> bool | None:
    batches = draw_batches(data, BATCHES, min(BATCH_SIZE, usual.task.at_once))

    def list_losses(model: ProbedModel, seed: int | None) -> np.ndarray:
        return np.array([model.sum_objective((batch, seed)) for batch in batches])

    def are_proportional(seed: int | None) -> bool:
        ratios = list_losses(own, seed) / list_losses(usual, seed)
        return bool(ratios.min() > 0 and np.ptp(ratios) <= TOLERANCE * ratios.max())

    if not are_proportional(None):
        return True
    if are_proportional(0):
        return False
    is_noisy = not np.array_equal(list_losses(usual, 0), list_losses(usual, 1))  # then the two may draw other noise
    return None if is_noisy else True

"""The `state_dict` of a trained PyTorch module. Its run's outline spares a second conversion."""

from typing import Any

import numpy as np

from distopt.errors import ConfigError
from distopt.pytorch.converted import Converted
from distopt.pytorch.outline import KEY, Outline, hash_frozen
from distopt.runs.identity import PRETRAINED, hash_path
from distopt.tasks.backend import Arrays
from distopt.trained.saved import Saved
from distopt.training.pipeline.statistics import STATE
from distopt.training.plan import origin


def collect_state_dict(saved: Saved, arrays: Arrays) -> dict[str, np.ndarray]:
    """Return what `load_state_dict` takes: frozen weights too, unrounded, and tied ones twice.

    Of a Hugging Face model, weights that are those of the pretrained model may be left out.

    Args:
        saved: the run.
        arrays: its parameters and state, under the names of `model.npz`.
    """
    stored = {name.removeprefix(STATE): array for name, array in arrays.items()}
    outline = _read_outline(saved.run.info.get(KEY))
    frozen = None if outline is None else _load_frozen(saved, outline, stored)
    if outline is None or frozen is None:
        outline, frozen = _convert_again(saved)
    for name, (shape, dtype) in outline.state.items():
        if name in stored and stored[name].ndim > len(shape):  # of the statistics that each worker has, the mean
            stored[name] = stored[name].mean(0).astype(dtype)
    tensors = {**frozen, **stored}
    return {key: tensors[name] for key, name in outline.names.items()}


def _read_outline(recorded: Any) -> Outline | None:
    """Return None for a run of an earlier release, or for a damaged entry."""
    try:
        names = {str(key): str(name) for key, name in recorded["names"].items()}
        state = {name: (tuple(shape), np.dtype(dtype)) for name, (shape, dtype) in recorded["state"].items()}
        return Outline(names, state, recorded["frozen"])
    except AttributeError, KeyError, TypeError, ValueError:
        return None


def _load_frozen(saved: Saved, outline: Outline, stored: Arrays) -> Arrays | None:
    """Return the arrays that a run does not store; None unless they are known to be those that it trained with."""
    lacking = set(outline.names.values()) - stored.keys()
    if saved.run.config["model"]["name"] == "hf":
        return {} if not lacking and _has_pretrained_weights(saved) else None
    if not lacking:
        return {}
    try:
        task = saved.built(execution="eager", precision="float32")
        initial = origin.initial({**saved.config, "seed": 0}, task)  # which is the seed of all frozen arrays
    except ConfigError:
        return None
    if initial is None:
        return None
    arrays = {**task.backend.frozen, **{name.removeprefix(STATE): array for name, array in initial.items()}}
    frozen = {name: np.asarray(arrays[name]) for name in lacking & arrays.keys()}
    return frozen if hash_frozen(frozen, saved.run.config["model"]) == outline.frozen else None


def _has_pretrained_weights(saved: Saved) -> bool:
    """Return whether the frozen weights are those of a commit on the hub, or of a folder that has not changed."""
    if saved.config.get("init_from"):
        return False
    recorded = (saved.run.info.get("contents") or {}).get(PRETRAINED)
    return recorded is None or recorded == hash_path(PRETRAINED, saved.config["model"]["id"])


def _convert_again(saved: Saved) -> tuple[Outline, Arrays]:
    """Return outline and frozen arrays from the run's task; raises ResultsError if these have changed."""
    task, is_rounded = saved.task, saved.run.config["model"].get("precision") == "bf16"
    converted = (saved.built(precision="float32") if is_rounded else task).backend.portable
    assert isinstance(converted, Converted)
    index = converted.module.arrays
    return Outline(dict(index.state_dict), dict(index.state), None), converted.frozen

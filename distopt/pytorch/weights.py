"""The weights of a file, for a PyTorch module."""

from dataclasses import replace
from functools import lru_cache
from pathlib import Path

import numpy as np

from distopt.pytorch.converted import Converted
from distopt.runs.identity import FROZEN
from distopt.system.files.untrusted import BROKEN, read_mapping
from distopt.tasks.alignment import aligned
from distopt.training.pipeline.statistics import STATE
from distopt.training.plan import weights
from distopt.training.plan.weights import Weights


def name_arrays(converted: Converted, arrays: Weights) -> dict[str, np.ndarray]:
    """Return the arrays of a `state_dict` under the names of `model.npz`."""
    index = converted.module.arrays
    names = {_strip_wrappers(key): name for key, name in index.state_dict.items()} | dict(index.state_dict)
    own = {names.get(key) or names.get(_strip_wrappers(key), key): array for key, array in arrays.items()}
    return {STATE * (name in index.state) + name: array for name, array in own.items()}


def _strip_wrappers(key: str) -> str:
    """Return a key of a `state_dict` without what `torch.compile` and `DistributedDataParallel` add to it."""
    return key.replace("_orig_mod.", "").removeprefix("module.")


@lru_cache(maxsize=2)
def replace_frozen(converted: Converted, file: Path, content: str) -> Converted:
    """Return a model with the frozen weights that a file has; raises ValueError."""
    del content  # part of the cache's key
    given = {name: a for name, a in name_arrays(converted, weights.read(file)).items() if name in converted.frozen}
    for name, array in given.items():
        if array.shape != (shape := converted.frozen[name].shape):
            raise ValueError(f"{name} has the shape {array.shape}, in the model {shape}; {weights.REMEDY}")
    changed = {name: aligned(array, converted.frozen[name].dtype) for name, array in given.items()}
    return replace(converted, frozen={**converted.frozen, **changed}) if changed else converted


def require_frozen(file: Path, converted: Converted) -> None:
    """Raise ValueError if a run's parameters were trained beside other frozen weights, which its folder lacks."""
    try:
        then = read_mapping(file.with_name("run.json"))["contents"][FROZEN] if file.suffix == ".npz" else None
    except BROKEN:
        then = None
    if then not in (None, converted.digest):
        raise ValueError("was trained with other frozen weights; give the file that `distopt export` writes of it")

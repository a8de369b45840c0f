"""What `run.json` records of a PyTorch module's `state_dict`, so that an export need not convert the module again."""

from collections.abc import Mapping
from typing import Any, NamedTuple

import jax.numpy as jnp
import numpy as np

from distopt.pytorch.converted import Converted
from distopt.system.files import digest
from distopt.tasks.backend import Arrays

KEY = "state_dict"  # in `run.json`


class Outline(NamedTuple):
    """How the arrays of a run make a `state_dict`."""

    names: dict[str, str]  # the array that each key is; tied weights share one
    state: dict[str, Any]  # shape and dtype of each buffer that training changes
    frozen: str | None  # a hash of the arrays that the run does not store; None: `names` has none


def describe_state_dict(converted: Converted, model: Mapping[str, Any]) -> Outline:
    """Return the outline of a module, given the group `model`.

    That of a Hugging Face model leaves out the frozen arrays: an export loads them from the pretrained model anyway.
    """
    index = converted.module.arrays
    names = dict(index.state_dict)
    frozen = {name: converted.frozen[name] for name in names.values() if name in converted.frozen}
    if model["name"] == "hf" or not frozen:
        return Outline({key: name for key, name in names.items() if name not in frozen}, dict(index.state), None)
    return Outline(names, dict(index.state), hash_frozen(frozen, model))


def hash_frozen(arrays: Arrays, model: Mapping[str, Any]) -> str:
    """Return a hash of arrays in the precision of a run, whether or not they are rounded to it already."""
    is_rounded = model.get("precision") == "bf16"

    def read_bytes(array: np.ndarray) -> np.ndarray:
        return np.ravel(array.astype(jnp.bfloat16) if is_rounded and array.dtype == np.float32 else array).view(
            np.uint8
        )

    return digest.of_arrays(read_bytes(arrays[name]) for name in sorted(arrays))[:32]

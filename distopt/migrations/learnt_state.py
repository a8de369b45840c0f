"""Checkpoints up to 0.11, in which no learnt state left the workers in gossip, in regions or with sampled clients."""

import re
from collections.abc import Mapping
from typing import Any

import jax
import numpy as np

from distopt.migrations.checkpoints import UPGRADED

#: an array that only a holder of learnt state has, and the holder's field for what was stored in its place;
#: these are a server's state or a commit, and the replica of a worker that is done
HOLDERS = ((re.compile(r"(.+)/(?:heard|given)"), "rule"), (re.compile(r"(replicas/\d+)/statistics/.+"), "params"))
#: an entry that a holder or a worker may lack, since less of a PyTorch module was known to be state
ENTRY = re.compile(r".+/(latest|statistics|model)/[^/]+$")


def add_learnt_state(arrays: Mapping[str, np.ndarray], needed: Mapping[str, Any]) -> Mapping[str, np.ndarray]:
    """Return the arrays of a checkpoint with the holders that it lacks, which are as before any commit.

    The workers' own state is in the checkpoint, so their next commits fill these.

    Args:
        arrays: by name.
        needed: by name, the arrays of a run that has not begun, or their shapes.
    """
    if UPGRADED not in arrays:
        return arrays
    for name in needed:
        for marker, field in HOLDERS:
            if name not in arrays and (match := marker.fullmatch(name)):
                arrays = _insert_holder(arrays, needed, match[1], field)
    added = {
        name: _make_entry(arrays, name, needed[name]) for name in needed.keys() - arrays.keys() if ENTRY.match(name)
    }
    return {**arrays, **added}


def _make_entry(arrays: Mapping[str, np.ndarray], name: str, like: Any) -> np.ndarray:
    """Return an entry that a holder lacks: as some worker has it, else as before training."""
    key = name.rpartition("/")[2]
    for stored, array in arrays.items():
        if stored.endswith(f"/model/{key}") and array.shape in (like.shape, like.shape[1:]):
            return np.broadcast_to(array, like.shape).astype(like.dtype)
    return np.zeros(like.shape, like.dtype) if isinstance(like, jax.ShapeDtypeStruct) else np.array(like)


def _insert_holder(
    arrays: Mapping[str, np.ndarray], needed: Mapping[str, Any], place: str, field: str
) -> dict[str, np.ndarray]:
    def is_within(name: str, parent: str) -> bool:
        return f"{name}/".startswith(f"{parent}/")

    inner = f"{place}/{field}"
    moved = {inner + name.removeprefix(place) if is_within(name, place) else name: a for name, a in arrays.items()}
    for name, like in needed.items():
        if is_within(name, place) and not is_within(name, inner):
            is_shape = isinstance(like, jax.ShapeDtypeStruct)
            moved[name] = np.zeros(like.shape, like.dtype) if is_shape else np.array(like)
    return moved

"""The states of Ringleader's and Sandblaster's servers, which had other forms up to 0.11."""

import re
from collections.abc import Mapping
from typing import Any

import numpy as np

from distopt.migrations.checkpoints import UPGRADED

Arrays = Mapping[str, np.ndarray]

#: each has the path of the state, and ends with that of one of the model's arrays
RINGLEADER_TOTALS = re.compile(r"(.+?)/totals/rows(|/.+)")
RINGLEADER_MEAN = re.compile(r"(.+?/(?:now|later))/mean(|/.+)")
SANDBLASTER_POINT = re.compile(r"(.+?)/accepted(|/.+)")
#: Sandblaster's state that was a tree like the model's, and is now one vector or a row for each pair
SANDBLASTER_TREES = (
    "sums/gradient",
    "direction",
    "memory/params",
    "memory/updates",
    "memory/diff_params_memory",
    "memory/diff_updates_memory",
)
SANDBLASTER_NUMBERS = ("sums/loss", "sums/batches", "memory/count", "memory/weights_memory")


def add_server_states(arrays: Arrays, wanted: Mapping[str, Any]) -> Arrays:
    """Return the arrays of a checkpoint, with those that an earlier format has in another form.

    Args:
        arrays: by their paths.
        wanted: the shapes of today's state by their paths, in the order of its leaves.
    """
    if UPGRADED not in arrays:
        return arrays
    missing = {name: like for name, like in wanted.items() if name not in arrays}
    return {**arrays, **_convert_ringleader(arrays, missing), **_convert_sandblaster(arrays, missing)}


def _convert_ringleader(arrays: Arrays, missing: Mapping[str, Any]) -> dict[str, np.ndarray]:
    """Return one table of totals and the means of two rounds, from a table for each round."""
    converted = {}
    for name in missing:
        if (found := RINGLEADER_TOTALS.fullmatch(name)) and f"{found[1]}/later/total{found[2]}" in arrays:
            state, leaf = found.groups()
            now, later = arrays[f"{state}/now/total{leaf}"], arrays[f"{state}/later/total{leaf}"]
            converted[name] = np.where(_align_counts(arrays[f"{state}/later/number"], later) > 0, later, now)
        elif (found := RINGLEADER_MEAN.fullmatch(name)) and f"{found[1]}/total{found[2]}" in arrays:
            totals, counts = arrays[f"{found[1]}/total{found[2]}"], arrays[f"{found[1]}/number"]
            means = totals / _align_counts(np.maximum(counts, 1), totals).astype(totals.dtype)
            converted[name] = means.mean(axis=counts.ndim - 1)
    return converted


def _align_counts(counts: np.ndarray, table: np.ndarray) -> np.ndarray:
    """Return a number for each row, with the axes of the table."""
    return counts.reshape(counts.shape + (1,) * (table.ndim - counts.ndim))


def _convert_sandblaster(arrays: Arrays, missing: Mapping[str, Any]) -> dict[str, np.ndarray]:
    """Return the accepted point by itself, and all other trees laid end to end."""
    converted = {}
    leaves_by_state: dict[str, list[str]] = {}
    for name in missing:
        if (found := SANDBLASTER_POINT.fullmatch(name)) and f"{found[1]}/memory/params{found[2]}" in arrays:
            state, leaf = found.groups()
            converted[name] = arrays[f"{state}/memory/params{leaf}"]
            leaves_by_state.setdefault(state, []).append(leaf)
    for state, leaves in leaves_by_state.items():
        for part in SANDBLASTER_NUMBERS:
            converted[f"{state}/vectors/rows/{part}"] = arrays[f"{state}/{part}"]
        for part in SANDBLASTER_TREES:
            name = f"{state}/vectors/rows/{part}"
            pieces = [arrays[f"{state}/{part}{leaf}"].reshape(*missing[name].shape[:-1], -1) for leaf in leaves]
            converted[name] = np.concatenate(pieces, axis=-1)
    return converted

"""Checkpoints without a format version, migrated to format 2; one that has this form already is left as it is."""

import re
from collections.abc import Mapping
from typing import Any

from distopt.records import Checkpoint

RENAMED = (
    (r"^fleet/(end|steps)(?=/|$)", r"fleet/window/\1"),
    (r"^(fleet|(?:ahead|flights)/\d+)/(loss|accuracy)$", r"\1/measured/\2"),
)


def migrated(checkpoint: Checkpoint) -> Checkpoint:
    """Return a checkpoint with today's names of arrays, and the counters that format 1 lacks."""
    arrays = dict(checkpoint.arrays)
    for old, new in RENAMED:
        arrays = {re.sub(old, new, name): array for name, array in arrays.items()}
    return checkpoint._replace(arrays=arrays, numbers=_with_meetings(checkpoint.numbers))


def name_before_in_place(name: str) -> str:
    """Return the name that an array of a table with a row for each worker had up to 0.10, before it was `InPlace`."""
    return re.sub(r"/rows(?=/|$)", "", name, count=1)


def _with_meetings(numbers: Mapping[str, Any]) -> dict[str, Any]:
    """Add the counts of gossip meetings to every record of admission; format 1 had no gossip."""
    found = {key: _with_meetings(value) if isinstance(value, Mapping) else value for key, value in numbers.items()}
    if admission := found.get("admission"):
        admission.setdefault("met", [0] * len(admission["counts"]))
    return found

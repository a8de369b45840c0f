"""The late changes of an eager module in release 0.12, which looked for them before training, and did not list them."""

from collections.abc import Collection, Mapping
from typing import Any

from distopt.system.late_changes import CHANGED, FRACTION, TOGGLED


def recover_late_changes(outline: Mapping[str, Any], stored_names: Collection[str]) -> list[str]:
    """Return changes that give a module the arrays of its run.

    Args:
        outline: the entry `state_dict` of `run.json`.
        stored_names: of the arrays in `model.npz`, or else in a checkpoint.
    """
    changes = []
    for name, (_, dtype) in outline["state"].items():
        if name == "parameters:requires_grad":
            stored = {each.rpartition("/")[2] for each in stored_names}
            trained = stored.intersection(outline["names"].values()).difference(outline["state"])
            changes += [parameter + TOGGLED for parameter in sorted(trained)]
        else:
            changes.append(name.removesuffix(":written") + CHANGED)
        if dtype == "float32":
            changes.append(name + FRACTION)
    return changes

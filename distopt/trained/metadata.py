"""What an export says about itself: its settings, the run's preprocessing, and how to apply both to raw samples."""

import json
import re
from collections.abc import Mapping
from pathlib import PurePath
from pkgutil import resolve_name
from typing import Any

import numpy as np

from distopt.trained.saved import Saved
from distopt.training.plan.preprocessing import METADATA as PREPROCESSING

USAGE = "distopt.usage"


def describe_export(saved: Saved) -> dict[str, str]:
    """Return the metadata of an export. It is meant to be shared, so paths lose their folders."""
    run, parts = saved.run, saved.encoding.arrays
    found = {"distopt.model": json.dumps(_without_folders(run.config["model"])), "distopt.run": run.folder.name}
    if saved.encoding.storable:
        found[PREPROCESSING] = json.dumps({name: _plain(array) for name, array in parts.items()})
    own_loss = "reduction" in (run.info.get("adapter") or {})
    if saved.shape and saved.kind in ("classes", "labels", "numbers") and not (saved.sparse or own_loss):
        found[USAGE] = "\n".join(resolve_name("distopt.readers.samples.usage:write_usage")(saved))
    return found


def _without_folders(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _without_folders(each) for key, each in value.items()}
    if isinstance(value, list):
        return [*map(_without_folders, value)]
    return PurePath(value).name if isinstance(value, str) and re.match("(~|file:)?/.", value) else value


def _plain(array: np.ndarray) -> object:
    """Return an array for JSON, which has null for what is infinite."""
    return (np.where(np.isfinite(array), array, np.array(None)) if array.dtype.kind == "f" else array).tolist()

"""Zeros with the shapes of a data set, which take no memory: a prediction needs no files."""

from collections.abc import Mapping
from typing import Any

import numpy as np

from distopt.datasets.dataset import Dataset
from distopt.schema.dataset import BLOCK

#: training samples, and the shape of one; all have ten classes
SIZES = {
    "digits": (1438, (8, 8)),
    "mnist": (60_000, (28, 28)),
    "fashion_mnist": (60_000, (28, 28)),
    "cifar10": (50_000, (32, 32, 3)),
}


def blank(settings: Mapping[str, Any], samples: int | None = None) -> Dataset | None:
    """Return a stand-in for the group `dataset`; None if neither its name nor a number of `samples` tells its size."""
    name = settings["name"]
    if not (samples or (name in SIZES and settings.get("validation_fraction", 0.2) == 0.2)):
        return None
    context = settings.get("context") if settings.get("text") or "label" not in settings else None
    context = BLOCK if context == "auto" else context
    size, shape = (samples, (context or 1,)) if samples else SIZES[name]
    part = np.broadcast_to(np.float32(0), (size, *shape)), np.broadcast_to(np.int32(0), size)
    return Dataset(name, part, part, shape, 10, "tokens" if context else "classes")

"""The epochs of a run that is given no budget and no limit."""

from collections.abc import Mapping
from typing import Any

from distopt.schema import BUDGETS

USUAL = 40
BY_MODEL = {"hf": 1}  # fine-tuning
BY_DATASET = {"digits": 200}  # an epoch has only 45 batches


def find_default_epochs(model: object, dataset: object) -> int:
    """Return the default epochs for the names of a model and a data set."""
    return BY_MODEL.get(str(model), BY_DATASET.get(str(dataset), USUAL))


def has_default_budget(settings: Mapping[str, Any]) -> bool:
    """Return whether the default epochs alone limit a run with these dotted settings."""
    limits = {key: settings[key] for key in BUDGETS if settings.get(key) is not None}
    return limits == {"epochs": find_default_epochs(settings.get("model.name"), settings.get("dataset.name"))}

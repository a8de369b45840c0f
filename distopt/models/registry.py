"""The first stage of `build`: finds the code that a model's settings name. Lists the packaged models and their data."""

import importlib
import inspect
from collections.abc import Callable, Mapping
from typing import Any

from distopt import plugins
from distopt.errors import ConfigError
from distopt.records import ANALYTIC, Kind
from distopt.system.signatures import read_signature

WORDS: dict[Kind, str] = {
    "classes": "classification samples",
    "numbers": "regression samples",
    "labels": "multi-label samples",
    "tokens": "a text",
    "ratings": "ratings of items by users",
    "ranking": "items of users to rank",
    "quadratics": "quadratic functions",
    "arrays": "arrays for a loss of your own",
}
EXAMPLES: dict[Kind, str] = {
    "classes": "dataset=digits",
    "numbers": "dataset.kind=numbers",
    "labels": "dataset.kind=labels",
    "tokens": "dataset=pydoc",
    "ratings": "dataset=ratings",
    "ranking": "dataset=ratings dataset.kind=ranking",
    "quadratics": "dataset=quadratics",
}
TRAINABLE: dict[str, tuple[Kind, ...]] = {
    "mlp": ("classes", "numbers", "labels"),
    "mlp_thesis": ("classes",),
    "mlp_keras": ("classes",),
    "cnn": ("classes", "numbers", "labels"),
    "resnet": ("classes", "numbers", "labels"),
    "logistic": ("classes", "labels"),
    "linear": ("numbers",),
    "wide_deep": ("classes", "numbers", "labels"),
    "gpt": ("tokens",),
    "factorisation": ("ratings", "ranking"),
    "quadratics": ("quadratics",),
}  # and the kinds of data they take
CONVOLUTIONAL = ("cnn", "resnet")  # which take images with their channels last

OTHERS_READ = {"name", "statistics", "sharding", "precision"}  # of the group `model`, but not read by factories


def import_pretrained() -> Any:
    """Return the module of `model=hf`."""
    return importlib.import_module("distopt.pytorch.hf")


def find_model(name: str, has_data: bool) -> Any:
    """Return `find_factory`; raises ConfigError for an unknown name, and if data are lacking or not wanted."""
    if name in ANALYTIC and has_data:
        raise ConfigError(f"model={name} is an analytic function and takes no data: set dataset=none")
    factory = find_factory(name)
    if not factory and name != "hf":
        raise ConfigError(f"model.name={name}: no such model; choose from {', '.join([*TRAINABLE, 'hf', *ANALYTIC])}")
    if name not in ANALYTIC and not has_data:
        raise ConfigError(f"model={name} needs data: choose a dataset other than none")
    return factory


def find_factory(name: str) -> Any:
    """Return the class or function that a model's settings are passed to; None for `hf` and unknown names."""
    if name in ANALYTIC:
        return getattr(importlib.import_module("distopt.models.analytic"), name)
    return plugins.find("models", name) or import_packaged(name)


def import_packaged(name: str) -> Any:
    """Return the factory of one of `TRAINABLE`; None for any other name."""
    return getattr(importlib.import_module(f"distopt.models.{name}"), name) if name in TRAINABLE else None


def find_loss(settings: Mapping[str, Any]) -> Callable[..., Any] | None:
    """Return the function that `model.loss` names, if it names one."""
    if not names_loss(settings):
        return None
    function = plugins.find("models", settings["loss"], "model.loss")
    if inspect.isclass(function) or not callable(function) or len(read_signature(function).parameters) < 2:
        raise ConfigError(
            f"model.loss={settings['loss']}: must be a function `loss(model, batch)` that returns a scalar"
        )
    return function


def names_loss(settings: Mapping[str, Any]) -> bool:
    """Return whether `model.loss` names code; any other value is an argument of the constructor."""
    return isinstance(settings.get("loss"), str) and ":" in settings["loss"]


def require_stages(name: str) -> None:
    """Raise ConfigError unless the layers of a model can be divided into the stages of a pipeline."""
    if name != "gpt":
        raise ConfigError(
            f"model.sharding=pipeline: only model=gpt can be divided into stages; for model={name} set "
            "model.sharding to none, fsdp or tensor"
        )


def is_foreign(name: str) -> bool:
    """Return whether a model is code of the user or of another package."""
    return name not in (*TRAINABLE, *ANALYTIC, "hf")

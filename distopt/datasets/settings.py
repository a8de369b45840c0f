"""The settings of each data set, checked before any file is read."""

from collections.abc import Mapping
from typing import Any

from distopt.errors import DataError
from distopt.schema import checks
from distopt.schema.choices import packaged
from distopt.schema.dataset import COLUMNS, find_scheme
from distopt.settings import problem

_CHOOSE = "choose iid, contiguous or shared"
LOADERS = {  # the module of each data set
    "digits": "distopt.datasets.builtin.digits",
    "mnist": "distopt.datasets.builtin.idx",
    "fashion_mnist": "distopt.datasets.builtin.idx",
    "cifar10": "distopt.datasets.builtin.cifar10",
    "npz": "distopt.readers.npz",
    "images": "distopt.readers.vision.images",
    "csv": "distopt.readers.tables",
    "parquet": "distopt.readers.tables",
    "svmlight": "distopt.readers.tabular.svmlight",
    "ratings": "distopt.readers.tabular.ratings",
    "arrow": "distopt.readers.tables",
    "jsonl": "distopt.readers.tables",
    "tokens": "distopt.readers.language.tokens",
    "text": "distopt.readers.language.text",
    "pydoc": "distopt.datasets.builtin.pydoc",
    "austen": "distopt.datasets.builtin.austen",
    "object": "distopt.readers.objects",
    "quadratics": "distopt.datasets.builtin.quadratics",
    "matrix": "distopt.datasets.builtin.matrix",
    "zipf": "distopt.datasets.builtin.zipf",
    "none": None,
}


def require_valid(settings: Mapping[str, Any], *, tokenized: bool) -> None:
    """Raise DataError with the problems that `check_settings` finds."""
    if problems := check_settings(settings, tokenized=tokenized):
        raise DataError(problems)


def check_settings(settings: Mapping[str, Any], *, tokenized: bool = False) -> list[str]:
    """Return all problems with a data set's settings, without reading a file; `tokenized`: for a pretrained model."""
    name = settings.get("name")
    if name not in LOADERS:
        return [f"dataset.name={name}: unknown data set, choose one of {', '.join(LOADERS)}"]
    keys = [key for key in packaged(f"dataset/{name}") if key != "name"]
    problems = [
        f"dataset.{key}: unknown key, {name} has {', '.join(keys) or 'no settings'}"
        for key in settings
        if key not in ("name", *keys)
    ]
    if find_scheme(settings).is_by_label and "alpha" not in keys:
        problems.append(f"dataset.partition={settings['partition']}: {name} has no labels; {_CHOOSE}")
    for key in keys:
        if key in settings or key in ("file", "factory"):
            problems += filter(None, [problem(f"dataset.{key}", settings.get(key), checks("dataset", name)[key])])
    if tokenized:
        problems += _for_pretrained(settings, keys)
    elif settings.get("text") is not None:
        problems += _of_documents(settings)
    return problems + _contradictions(settings)


def _for_pretrained(settings: Mapping[str, Any], keys: list[str]) -> list[str]:
    if settings.get("size") is not None:
        return [f"dataset.size={settings['size']}: the image processor of model=hf chooses the size; leave it out"]
    if settings.get("categorical") not in (None, False, [settings.get("label")]):
        return ["dataset.categorical: model=hf reads texts, and no features; leave it out, or name dataset.label"]
    if "context" in keys or "size" in keys:
        return []
    return [
        f"dataset={settings['name']}: model=hf reads texts, tables and folders of images; name one with dataset.file, "
        "or load the model in a function of your own, with model=./task.py:NAME"
    ]


def _contradictions(settings: Mapping[str, Any]) -> list[str]:
    problems = []
    if (settings.get("validation_x") is None) != (settings.get("validation_y") is None):
        problems.append("dataset.validation_x and dataset.validation_y: name both or neither")
    features, labels = settings.get("features"), label_columns(settings)
    if features and COLUMNS.accepts(features):
        problems += [
            f"dataset.label={each}: is also one of dataset.features" for each in labels if each in map(str, features)
        ]
    if settings.get("categorical") and settings.get("clean") is False:
        problems.append("dataset.categorical: dataset.clean=false takes only numbers; leave one of them out")
    if len(labels) > 1 and settings.get("kind") != "labels":
        problems.append(f"dataset.label=[{','.join(labels)}]: several labels need dataset.kind=labels")
    if settings["name"] == "ratings":
        names = rating_columns(settings.get("kind"))
        chosen = [settings.get(name, name) for name in names]
        told = " and ".join([", ".join(f"dataset.{name}" for name in names[:-1]), f"dataset.{names[-1]}"])
        if len(set(chosen)) < len(chosen):
            problems.append(f"{told}: two of them are the same column")
    return problems


def label_columns(settings: Mapping[str, Any]) -> list[str]:
    """Return the names of the columns with labels."""
    label = settings.get("label")
    return [] if label is None else list(map(str, label if COLUMNS.accepts(label) else [label]))


def rating_columns(kind: str | None) -> tuple[str, ...]:
    """Return what is read of ratings; to rank items it does not matter how they were rated."""
    return ("user", "item") if kind == "ranking" else ("user", "item", "rating")


def _of_documents(settings: Mapping[str, Any]) -> list[str]:
    """Return what contradicts a column of documents."""
    told = f"dataset.text={settings['text']}"
    problems = []
    for key in ("features", "categorical"):
        problems += [f"{told}: documents have no features; leave out dataset.{key}"] * (settings.get(key) is not None)
    if settings.get("kind") not in (None, "classes"):
        problems.append(f"{told}: the next byte is predicted; leave out dataset.kind")
    if find_scheme(settings).is_by_label and settings.get("key") is None:
        remedy = f"{_CHOOSE}, or set dataset.key to the column of the users"
        problems.append(f"dataset.partition={settings['partition']}: documents have no labels; {remedy}")
    if settings.get("context") == 1:
        problems.append(f"dataset.context=1: must be at least 2 with {told}")
    return problems

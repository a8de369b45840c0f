"""Readers that need no name: `dataset=./task.py:data` names code, and the content of `dataset.file=` tells its own."""

import re
from collections.abc import Sequence
from importlib import import_module

from distopt.config.composition import base
from distopt.config.grammar import parse
from distopt.errors import ConfigError
from distopt.schema.choices import packaged
from distopt.schema.spelling import quoted, spell_remedy


def with_reader(overrides: Sequence[str], folder: str | None = None, name: str = "config") -> list[str]:
    """Return overrides with the choices that suit their file, unless they or an experiment choose a reader.

    Raises:
        ConfigError: the file cannot be read.
    """
    overrides = _with_code(overrides)
    given = {word.partition("=")[0].lstrip("+"): word for word in overrides}
    if "dataset.file" not in given or given.keys() & {"dataset", "resume"}:
        return [*overrides]
    file, *experiments = parse([given[key] for key in ("dataset.file", "experiment") if key in given])
    path = next(iter(file.sweep_iterator())) if file.is_sweep_override() else file.value()
    if not isinstance(path, str) or any(each.is_sweep_override() for each in experiments):
        return [*overrides]
    if "file" in base([each.input_line or "" for each in experiments], folder, name)[1].get("dataset", {"file": None}):
        return [*overrides]
    detection = import_module("distopt.readers.detection")
    tabular = any(f"dataset.{key}" in given for key in packaged("dataset/csv").keys() - packaged("dataset/text").keys())
    reader, model = detection.suiting(path, given.get("dataset.label", "=null").partition("=")[2] != "null", tabular)
    model = "gpt" if "dataset.text" in given else model
    unchosen = model and name == "config" and not given.keys() & {"model", "experiment"}
    chosen = [f"dataset={reader}", *[f"model={model}"] * bool(unchosen)]
    if "model=gpt" not in overrides and "dataset.guessed" not in given and detection.is_fallback(path, reader):
        chosen.append("dataset.guessed=true")
    return [*chosen, *overrides]


def _with_code(overrides: Sequence[str]) -> list[str]:
    """Return overrides in which `dataset=FILE.py:NAME` is spelled out; `dataset.NAME=` sets an argument of it."""
    chosen = [word for word in overrides if word.startswith("dataset=")]
    if not chosen or not (":" in chosen[-1] or ".py" in chosen[-1]) or "${" in chosen[-1]:
        return [*overrides]
    (override,) = parse(chosen[-1:])
    values = override.sweep_iterator() if override.is_sweep_override() else [override.value()]
    names = [str(getattr(value, "text", value)) for value in values]
    if odd := [name for name in names if not name.rpartition(":")[0]]:
        named = spell_remedy("dataset", f"{odd[0]}:NAME")
        way = f"write {named}" if odd[0].endswith(".py") else "sweep it in a command of its own"
        raise ConfigError(f"{chosen[-1]}: {odd[0]} names no function that returns a data set; {way}")

    def spelled(word: str) -> str:
        match = re.fullmatch(r"\+*dataset\.((\w+).*)", word, re.DOTALL)
        return f"+dataset.arguments.{match[1]}" if match and match[2] not in packaged("dataset/object") else word

    rest = [spelled(word) for word in overrides if word not in chosen]
    kind = [] if any(word.startswith("dataset.kind=") for word in rest) else ["dataset.kind=auto"]
    return ["dataset=object", f"dataset.factory={','.join(map(quoted, names))}", *kind, *rest]

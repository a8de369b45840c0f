"""`dataset.file=` without `dataset=`: the file's content chooses the reader, and the model if the default cannot do."""

from collections.abc import Sequence

from distopt.choices import packaged
from distopt.config.composition import base
from distopt.config.grammar import parse


def with_reader(overrides: Sequence[str], folder: str | None = None, name: str = "config") -> list[str]:
    """Return overrides with the choices that suit their file, unless they or an experiment choose a reader.

    Raises:
        ConfigError: the file cannot be read.
    """
    given = {word.partition("=")[0].lstrip("+"): word for word in overrides}
    if "dataset.file" not in given or given.keys() & {"dataset", "resume"}:
        return [*overrides]
    file, *experiments = parse([given[key] for key in ("dataset.file", "experiment") if key in given])
    path = next(iter(file.sweep_iterator())) if file.is_sweep_override() else file.value()
    if not isinstance(path, str) or any(each.is_sweep_override() for each in experiments):
        return [*overrides]
    if "file" in base([each.input_line or "" for each in experiments], folder, name)[1].get("dataset", {"file": None}):
        return [*overrides]
    from distopt.datasets.readers import suiting

    tabular = any(f"dataset.{key}" in given for key in packaged("dataset/csv").keys() - packaged("dataset/text").keys())
    reader, model = suiting(path, given.get("dataset.label", "=null").partition("=")[2] != "null", tabular)
    model = "gpt" if "dataset.text" in given else model
    unchosen = model and name == "config" and not given.keys() & {"model", "experiment"}
    return [f"dataset={reader}", *[f"model={model}"] * bool(unchosen), *overrides]

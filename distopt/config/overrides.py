"""A configuration from overrides: `grammar` reads them, `names` checks them, and `composition` applies them."""

import re
from collections.abc import Sequence

from omegaconf import DictConfig

from distopt.config import model_files
from distopt.config.composition import base, chooses, compose_unchecked, composing
from distopt.config.grammar import parse, words
from distopt.config.inferred import with_reader
from distopt.config.names import MOST_CHOICES, check_overrides, choices, exists, keys, nearest, unknown
from distopt.config.quoting import literal as at_home
from distopt.config.quoting import single
from distopt.errors import ConfigError
from distopt.schema import GROUPS
from distopt.schema.choices import resolve

__all__ = [
    "GROUPS",
    "MOST_CHOICES",
    "at_home",
    "base",
    "canonical",
    "check_overrides",
    "check_single",
    "choices",
    "chooses",
    "compose",
    "compose_unchecked",
    "composing",
    "exists",
    "keys",
    "nearest",
    "normalize",
    "parse",
    "unknown",
    "words",
]


def compose(overrides: Sequence[str] = (), folder: str | None = None, name: str = "config") -> DictConfig:
    """Compose a configuration from the packaged defaults and Hydra overrides (`optimizer=agn`, `workers=8`).

    Args:
        overrides: as on the command line, each with one value; see `words`.
        folder: the user's own files, in subfolders as in `conf/`.
        name: the primary configuration.

    Raises:
        ConfigError: with every override that names something unknown, or with one that has several values.
    """
    overrides = normalize(single(words(overrides)), folder, name)
    if name == "config":
        check_overrides(overrides, folder)
    check_single(overrides)
    return compose_unchecked(overrides, folder, name)


def normalize(overrides: Sequence[str], folder: str | None = None, name: str = "config") -> list[str]:
    """Return the one spelling of a request, with which every command begins.

    Aliases become names, `++KEY` becomes `KEY`, and a data file or function gets its reader.

    Raises:
        ConfigError: the data file cannot be read.
    """
    if name == "config":  # whose keys are checked, so that `++` can add none
        overrides = [re.sub(r"^\+\+(?!hydra)", "", override) for override in overrides]
    return with_reader(canonical(overrides, folder), folder, name)


def canonical(overrides: Sequence[str], folder: str | None = None) -> list[str]:
    """Return overrides with aliases replaced: `optimizer=FedAvg,DiLoCo` becomes `optimizer=averaging,diloco`."""

    def spelled(override: str) -> str:
        key, _, value = override.partition("=")
        group = key.partition("@")[0]
        if group not in GROUPS or not re.fullmatch(r"[\w/,! .:~-]+", value):  # the rest is Hydra's grammar
            return override
        offered = choices(group, folder)
        names = (name if {*name} & {*".:~"} else resolve(group, name, offered) for name in value.split(","))
        return f"{key}={','.join(dict.fromkeys(names))}"

    return [spelled(override) for override in model_files.plain(overrides)]


def check_single(overrides: Sequence[str]) -> None:
    """Raise ConfigError if an override has several values, which are several runs."""
    for override in parse(overrides):
        if override.is_sweep_override():
            raise ConfigError(
                f"{override.input_line}: several values are several runs: `distopt run -m`, or `distopt.sweep`"
            )

"""`optimizer=./mine.py`, `fold=./mine.py`, `local=adabelief`: choices that have a function in place of a YAML file.

Hydra composes them like any other choice, from a file that exists only in its `ConfigStore`.
"""

import inspect
import json
import os
import sys
from annotationlib import Format, get_annotations
from collections.abc import Hashable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import lru_cache
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from distopt import plugins
from distopt.config.grammar import parse
from distopt.config.model_files import NAMED
from distopt.errors import ConfigError, listed
from distopt.schema.choices import SUFFIXES, descriptions, normalized
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import spell_remedy

#: by group, the names by which its factory is told from the other functions of a file
MARKS: dict[str, set[str]] = {
    "optimizer": {"DistributedOptimizer", "in_rounds", "in_meetings", "in_regions"},
    "local": {"GradientTransformation", "GradientTransformationExtraArgs", "optax"},
    "compression": {"Compressor"},
    "fold": {"Fold"},
    "attack": {"Attack"},
    "topology": {"Topology", "from_edges"},
    "schedule": set(),  # a plain function
}
STORED = "_from_code"  # the name of such a choice for Hydra
OWN = {"name": "own", "on_pull": "keep"}  # the group `local` of an optimizer that brings its inner optimizer


def name_of(group: str, value: Any, folder: str | None = None) -> str | None:
    """Return the name in the configuration for a value of a group; None unless it is such a choice.

    Raises:
        ConfigError: its file cannot be imported, or it is not clear which function is meant.
    """
    if group not in MARKS or not isinstance(value, str) or value in descriptions(group):
        return None
    if folder and any(os.path.isfile(Path(folder, group, value + suffix)) for suffix in SUFFIXES):
        return None
    if match := NAMED.fullmatch(value):
        unnamed = match["path"] and not match["attribute"]
        return located(f"{match['path']}:{_only_factory(group, match['path'])}" if unnamed else value)
    names = [*installed(group), *[OWN["name"]] * (group == "local")]
    return next((name for name in names if normalized(name) == normalized(value)), None)


def installed(group: str) -> list[str]:
    """Return the choices that other packages offer: optax's inner optimizers, and optimizers by entry point."""
    if group == "local":
        from distopt.optimizers.local.others import of_optax

        return [name for name in of_optax() if name not in descriptions(group)]
    return plugins.registered("optimizers") if group == "optimizer" else []


def located(name: str) -> str:
    """Return a name of code with an absolute path; a module that is only in the working folder counts as a file."""
    home, _, attribute = name.rpartition(":")
    if not home.endswith(".py"):
        top, home = home.partition(".")[0], home.replace(".", "/") + ".py"
        if not (top and os.path.isfile(home)) or top in sys.modules or find_spec(top):
            return name
    return f"{os.path.abspath(os.path.expanduser(home))}:{attribute}"


def _only_factory(group: str, path: str) -> str:
    """Return the function of a file that builds a choice of a group; of several, the one with the file's name."""
    module = plugins.module_of(Path(os.path.abspath(os.path.expanduser(path))), f"{group}={path}")
    public = {
        name: each for name, each in vars(module).items() if not name.startswith(("_", "test_")) and name != "main"
    }
    own = {
        name: each for name, each in public.items() if inspect.isfunction(each) and each.__module__ == module.__name__
    }

    def group_of(function: Any) -> str | None:
        returned = get_annotations(function, format=Format.STRING).get("return", "")
        used = {*function.__code__.co_names, returned.rpartition(".")[2]}
        # An optimizer may build its own compressor, and a part may compute with optax.
        marked = [each for each in sorted(MARKS, key="local".__eq__) if MARKS[each] & used]
        return marked[0] if marked else group if hasattr(function, "tune") else None

    built = [name for name, each in public.items() if type(each).__name__ in MARKS[group]]
    unmarked = [name for name, each in own.items() if group_of(each) is None]
    names = [name for name, each in own.items() if group_of(each) == group] or built or unmarked or [*own]
    if Path(path).stem in own and group_of(own[Path(path).stem]) in (group, None):
        return Path(path).stem
    callers = [name for name, each in own.items() if not group_of(each) and {*names} & {*each.__code__.co_names}]
    if len(names := [*dict.fromkeys(names + callers)]) != 1:
        way = "write " + spell_remedy(group, f"{path}:NAME") if names else "see docs/extending.md for an example"
        raise ConfigError(f"{group}={path}: it defines {listed(names) or 'no function'}; {way}")
    return names[0]


def files(chosen: Sequence[str], folder: str | None) -> dict[str, str]:
    """Return, as JSON, the file of each such choice among overrides, by its override; raises ConfigError."""
    found = {}
    for word in chosen:
        key, _, value = word.partition("=")
        group, _, place = key.partition("@")  # as in `compression@compression.encoder`
        if value and group in MARKS and (name := name_of(group, parse([word])[0].value(), folder)):
            found[word] = _file(group, name, bool(place), plugins.version({group: {"name": name}}))
    return found


@lru_cache(maxsize=256)
def _file(group: str, name: str, nested: bool, version: Hashable) -> str:
    from distopt.config import signatures

    del version
    content = OWN if (group, name) == ("local", OWN["name"]) else signatures.settings(group, name)
    return json.dumps({key: value for key, value in content.items() if not (nested and key == "tune")})


@contextmanager
def stored(chosen: Sequence[str], folder: str | None) -> Iterator[list[str]]:
    """Let Hydra find such choices within a block; yield the overrides for it."""
    from hydra.core.config_store import ConfigStore

    store, found = ConfigStore.instance(), files(chosen, folder)
    keys = {word: word.partition("=")[0] for word in found}
    groups = {word: key.partition("@")[0] for word, key in keys.items()}
    names = {word: STORED + key.partition("@")[2].replace(".", "_") for word, key in keys.items()}
    for word, content in found.items():
        store.store(names[word], json.loads(content), groups[word])
    try:
        yield [f"{keys[word]}={names[word]}" if word in found else word for word in chosen]
    finally:
        for group, name in {(groups[word], names[word]) for word in found}:
            del store.repo[group][f"{name}.yaml"]
            if not store.repo[group]:
                del store.repo[group]


def guesses(chosen: Overrides, folder: str | None, searched: Mapping[str, Any]) -> str | None:
    """Return a line on the search spaces that were guessed for the optimizer among overrides, of those `searched`."""
    from distopt.config import signatures

    for content in files(chosen.select("optimizer").to_args(), folder).values():
        defaults = {key: value for key, value in json.loads(content).items() if key not in ("tune", "defaults")}
        spaces = {key: each for key, each in signatures.guessed(defaults).items() if f"optimizer.{key}" in searched}
        if ranges := [f"{key} from {each[0]:g} to {each[1]:g}" for key, each in spaces.items()]:
            told = f"{plugins.short(defaults['name'])} declares no search spaces, so the search begins with"
            return f"{told} {listed(ranges)}; `@distopt.tunable` sets others"
    return None

"""The choices that configuration groups offer, with one line of explanation each; reading them imports no library."""

import difflib
import re
from collections.abc import Callable, Collection, Mapping
from functools import cache
from importlib import resources
from typing import Any

from distopt.settings import flat

DEEPEST = 5  # folders within a group
SUFFIXES = (".yaml", ".yml")
UNSEARCHED = "unsearched"  # under `tune`: why a hyperparameter has no search space


@cache
def descriptions(group: str) -> Mapping[str, str]:
    """Return the packaged choices of a group with the first comment of each file."""
    return described(resources.files("distopt.conf").joinpath(group))


def described(folder: Any, prefix: str = "", decode: Callable[[bytes], str] = bytes.decode) -> dict[str, str]:
    """Return the first comment of each file below a folder, by file name without suffix (nested files as `a/b`)."""
    found: dict[str, str] = {}
    for entry in sorted(folder.iterdir(), key=lambda e: e.name) if folder.is_dir() else ():
        if entry.is_dir() and not entry.name.startswith("_") and prefix.count("/") < DEEPEST:
            found |= described(entry, f"{prefix}{entry.name}/", decode)
        elif entry.name.endswith(SUFFIXES):
            lines = [line for line in decode(entry.read_bytes()).splitlines() if not line.startswith("# @")]
            found[prefix + entry.name.rpartition(".")[0]] = lines[0].lstrip("# ") if lines else ""
    return found


@cache
def packaged(name: str) -> Mapping[str, Any]:
    """Return the settings of a packaged file, such as `dataset/csv`, with their defaults."""
    import yaml

    loaded = yaml.safe_load(resources.files("distopt.conf").joinpath(f"{name}.yaml").read_text(encoding="utf-8"))
    return {key: value for key, value in loaded.items() if key not in ("defaults", "hydra", "tune")}


def read_defaults(group: str, name: str) -> dict[str, Any]:
    """Return the defaults of a packaged choice, with those that it inherits, by their dotted keys."""
    defaults: dict[str, Any] = {}
    for parent in list_parents(f"{group}/{name}"):
        defaults |= read_defaults(group, parent)
    own = packaged(f"{group}/{name}")
    return defaults | flat(own if group in own else {group: own})


@cache
def read_unsearched(optimizer: str) -> Mapping[str, str]:
    """Return why hyperparameters of a packaged optimizer have no search space, by their keys within its group."""
    import yaml

    file = resources.files("distopt.conf").joinpath(f"optimizer/{optimizer}.yaml")
    return dict(yaml.safe_load(file.read_text(encoding="utf-8"))["tune"].get(UNSEARCHED, {}))


@cache
def list_parents(name: str) -> tuple[str, ...]:
    """Return the choices of its own group that a packaged file, such as `cluster/wan`, extends."""
    import yaml

    loaded = yaml.safe_load(resources.files("distopt.conf").joinpath(f"{name}.yaml").read_text(encoding="utf-8"))
    return tuple(entry for entry in loaded.get("defaults", ()) if isinstance(entry, str) and entry != "_self_")


@cache
def read_default_choices() -> Mapping[str, Any]:
    """Return the choice of each group that neither an override nor a preset changes."""
    import yaml

    loaded = yaml.safe_load(resources.files("distopt.conf").joinpath("config.yaml").read_text(encoding="utf-8"))
    return {group: choice for entry in loaded["defaults"] if isinstance(entry, dict) for group, choice in entry.items()}


@cache
def read_presets(optimizer: str) -> Mapping[str, Any]:
    """Return the choices of groups, and the settings of `clients`, that a packaged optimizer has without overrides."""
    import yaml

    presets: dict[str, Any] = {}
    for name in ("config", f"optimizer/{optimizer}"):
        loaded = yaml.safe_load(resources.files("distopt.conf").joinpath(f"{name}.yaml").read_text(encoding="utf-8"))
        parts = [loaded]
        for entry in loaded.get("defaults", ()):
            if isinstance(entry, dict):  # as in `override /local@_global_.local: sgd`
                presets |= {key.rpartition("@_global_.")[2]: value for key, value in entry.items()}
            elif entry != "_self_":
                parts.append(packaged(f"optimizer/{entry}"))
        presets |= {f"clients.{key}": value for part in parts for key, value in part.get("clients", {}).items()}
    return presets


@cache
def aliases(group: str) -> Mapping[str, tuple[str, ...]]:
    """Return the other names of each packaged choice, which its file lists in a line `# @alias NAME, NAME`."""
    lines = _read_directive(group, "alias")
    return {name: tuple(lines[name].split(", ")) if name in lines else () for name in descriptions(group)}


@cache
def read_titles(group: str) -> Mapping[str, str]:
    """Return what people call each packaged choice within a sentence, which its file has in a line `# @title TEXT`."""
    return {name: forms[-1] for name, forms in read_title_forms(group).items()}


@cache
def read_title_forms(group: str) -> Mapping[str, list[str]]:
    """Return all forms of each title; see `distopt.schema.titles`. The last one needs no settings."""
    return {name: line.split(" | ") for name, line in _read_directive(group, "title").items()}


def read_family(optimizer: str) -> str:
    """Return the family that the docstring of a packaged optimizer's module names, without importing that."""
    source = resources.files("distopt").joinpath(f"optimizers/{optimizer}.py").read_text(encoding="utf-8")
    return str(re.findall(r"^Family: (.+)\.$", source, re.MULTILINE)[0])


def _read_directive(group: str, directive: str) -> dict[str, str]:
    folder = resources.files("distopt.conf").joinpath(group)
    texts = {name: folder.joinpath(f"{name}.yaml").read_text(encoding="utf-8") for name in descriptions(group)}
    lines = {name: re.search(rf"^# @{directive} (.+)$", text, re.MULTILINE) for name, text in texts.items()}
    return {name: line[1] for name, line in lines.items() if line}


def resolve(group: str, name: str, offered: Collection[str]) -> str:
    """Return the offered choice that a name or alias means, whatever its letter case and punctuation; else the name."""
    return name if name in offered else _spellings(group, offered).get(normalized(name), name)


def suggest(group: str, name: str, offered: Collection[str]) -> str | None:
    """Return the only choice whose description mentions an unknown name, or that with the most similar spelling."""
    pattern = re.compile(rf"\b{r'[-_ ]?'.join(normalized(name))}\b", re.IGNORECASE)
    mentioned = [choice for choice, words in descriptions(group).items() if pattern.search(words)]
    if len(mentioned) == 1:
        return mentioned[0]
    spellings = _spellings(group, offered)
    return next((spellings[close] for close in difflib.get_close_matches(normalized(name), spellings, n=1)), None)


def normalized(name: str) -> str:
    """Return the letters and digits of a name, in lower case."""
    return "".join(filter(str.isalnum, name.casefold()))


def _spellings(group: str, offered: Collection[str]) -> dict[str, str]:
    """Return offered choices by normalized name; a user's own file takes precedence over an alias or title."""
    others = {normalized(alias): choice for choice in offered for alias in aliases(group).get(choice, ())}
    others |= {normalized(title): choice for choice, title in read_titles(group).items() if choice in offered}
    return others | {normalized(choice): choice for choice in offered}

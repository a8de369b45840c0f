"""Checking that overrides name keys and choices that exist, and suggesting what was meant."""

import difflib
import itertools
import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from importlib import resources
from pathlib import Path
from typing import TYPE_CHECKING, Any

from omegaconf import DictConfig, OmegaConf
from omegaconf.errors import OmegaConfBaseException

from distopt import plugins
from distopt.config import code_choices, model_files, own_inner
from distopt.config.composition import as_given, select_simulator
from distopt.config.grammar import parse
from distopt.errors import ConfigError, listed
from distopt.schema import GROUPS
from distopt.schema.choices import SUFFIXES, described, descriptions, suggest
from distopt.schema.request import REQUEST
from distopt.schema.spelling import quoted, spell_remedy
from distopt.settings import flat, shown
from distopt.system.files.encodings import decoded
from distopt.system.files.untrusted import BROKEN, read_mapping, reason, regular
from distopt.system.terminal import printable

if TYPE_CHECKING:
    from hydra.core.override_parser.types import Override

MOST_CHOICES = 100  # checked values of one override
SYNONYMS = {"world_size": "workers"}  # as PyTorch calls it


def check_overrides(overrides: Sequence[str], folder: str | None = None, optional: Collection[str] = ()) -> None:
    """Check that overrides name existing choices and keys, also in sweeps; the `optional` keys need not exist.

    Raises:
        ConfigError: with one problem per unknown choice or key.
    """
    parsed = parse(overrides)
    offered = {group: choices(group, folder) for group in GROUPS}
    problems: list[str] = []
    # A valid choice per group and place, whose keys the other overrides may set. Hydra's own settings are composed with
    # them, in the same order: so what a single run chooses is composed only once.
    known: dict[str, str] = {}
    for override in parsed:
        group, key = override.key_or_group, override.get_key_element()  # `compression@optimizer.encoder` has a place
        if group in GROUPS:
            named = [shown(value) for value in itertools.islice(_chosen(override, offered[group]), MOST_CHOICES)]
            named = [name for name in named if not (group == "model" and model_files.asked([f"model={name}"]))]
            there_are = {*offered[group], *(["null"] if group == "experiment" else [])}
            coded = {name for name in named if code_choices.name_of(group, name, folder)}
            problems += [_no_choice(key, each, offered) for each in named if each not in there_are | coded]
            if valid := [quoted(each) if each in coded else each for each in named if each in there_are | coded]:
                known[key] = f"{key}={valid[0]}" if override.is_sweep_override() or not coded else override.input_line
        elif group.startswith("hydra") and not override.is_sweep_override():
            known[override.input_line] = override.input_line
    if "launcher" not in known and not problems and "launcher=sim" in select_simulator(overrides, folder):
        known["launcher"] = "launcher=sim"
    there = as_given([*known.values()], folder)
    parsed = [each for each in parsed if each.key_or_group not in optional or exists(there, each.key_or_group)]
    for override in parsed:
        key = override.key_or_group
        if key in GROUPS or key.startswith("hydra") or override.is_add() or override.is_delete():
            continue
        if not (exists(there, key) or (key.startswith("model.") and model_files.asked(overrides))):
            parent, _, last = key.rpartition(".")
            name = last if exists(there, parent) else key.partition(".")[0]
            if parent and exists(there, parent) and not _siblings(there, parent):
                problems.append(f"{key}: {parent} holds only what you add; write +{override.input_line}")
                continue
            close = nearest(key, keys(there))
            is_off = _siblings(there, parent) == ["name"]  # as `compression=none` is; what lacks is then the choice
            if plugins.named(
                {parent: {"name": OmegaConf.select(there, f"{parent}.name") if parent in GROUPS else None}}
            ):
                problems.append(unknown(key, name, _siblings(there, parent), "key"))
            elif (is_off or (close or "").rpartition(".")[2] != last) and (others := _with(key)):
                problems.append(f"{key}: no such key; it belongs to {key.partition('.')[0]}={listed(others)}")
            else:
                problems.append(unknown(key, name, _siblings(there, parent), "key", close))
    if problems:
        raise ConfigError(problems)
    own = [each for each in parsed if each.key_or_group.partition(".")[0] == "optimizer"]
    if own_inner.applies(there) and not any(each.is_sweep_override() and each.key_or_group in GROUPS for each in own):
        values = [each.input_line for each in own if not each.is_sweep_override()]
        own_inner.settle(as_given([*known.values(), *values], folder), overrides)


def _no_choice(key: str, name: str, offered: Mapping[str, Sequence[str]]) -> str:
    """Return the message for a choice that its group does not have."""
    group = key.partition("@")[0]
    names = [*dict.fromkeys((*offered[group], *code_choices.installed(group)))]
    meant = [f"{other}={name}" for other, each in offered.items() if name in each]  # such as local=adam
    if group == "optimizer" and not meant and name in code_choices.installed("local"):
        meant = [f"local={name}"]
    if group in (*code_choices.MARKS, "model") and os.path.isfile(f"{name}.py"):
        meant = [spell_remedy(group, f"{name}.py")]
    told = unknown(f"{key}={name}", name, names, hint_at=meant[0] if len(meant) == 1 else suggest(group, name, names))
    if group == "dataset" and os.path.exists(name):
        return f"{told}; for your own data, give its format and its path, as in dataset=csv dataset.file=PATH"
    return told + f"; or your own, as {group}=./FILE.py:NAME" * (group in code_choices.MARKS)


def keys(config: DictConfig) -> list[str]:
    """Return the groups and the dotted keys of all settings."""
    return [*GROUPS, *flat(OmegaConf.to_container(config))]  # type: ignore[arg-type]


def _with(key: str) -> list[str]:
    """Return the packaged choices of a group that have a setting, such as `dataset.file`."""
    group, _, name = key.partition(".")
    folder = Path(str(resources.files("distopt.conf").joinpath(group)))
    offered = descriptions(group) if group in GROUPS else ()
    return [each for each in offered if name in flat(read_mapping(folder / f"{each}.yaml"))]


def exists(config: DictConfig, key: str) -> bool:
    """Return whether a configuration has a setting, given by its dotted key."""
    parent, _, last = key.rpartition(".")
    try:
        node = OmegaConf.select(config, parent) if parent else config
    except OmegaConfBaseException:
        return False
    return isinstance(node, DictConfig) and last in node.keys()  # noqa: SIM118 - `in` is False for missing values


def _siblings(config: DictConfig, parent: str) -> list[str]:
    node = OmegaConf.select(config, parent) if parent and exists(config, parent) else config
    if node is not config and isinstance(node, DictConfig):
        return sorted(map(str, node))
    return sorted(str(key) for key in config if key != REQUEST)


def _chosen(override: "Override", offered: Sequence[str]) -> Iterator[Any]:
    """Yield the choices that an override names."""
    from hydra.core.override_parser.types import Glob, QuotedString

    value = override.value()
    if isinstance(value, Glob):
        yield from value.filter(list(offered)) or value.include
    elif override.is_sweep_override():
        yield from override.sweep_iterator(lambda each: each.text if isinstance(each, QuotedString) else each)
    else:
        yield value


def nearest(key: str, known: Sequence[str]) -> str | None:
    """Return the known key that a wrong one most likely stands for.

    That is one of the same last name, one whose initials it has (`lr`: `local.learning_rate`), or a similar one.
    """
    last = key.rpartition(".")[2]
    last = SYNONYMS.get(last, last)
    names = {each: each.rpartition(".")[2] for each in known}
    same = [each for each, name in names.items() if name == last]
    initials = [each for each, name in names.items() if "".join(word[:1] for word in name.split("_")) == last]
    close = difflib.get_close_matches(last, {*names.values()}, cutoff=0.8 if "." in key else 0.65)
    similar = difflib.get_close_matches(key, [each for each in known if names[each] in close], n=1, cutoff=0)
    return next(iter([*same, *initials, *similar]), None)


def unknown(what: str, name: str, known: Sequence[str], kind: str = "choice", hint_at: str | None = None) -> str:
    """Return a message that a name does not exist, with the most similar name and all names."""
    close = [hint_at] if hint_at else difflib.get_close_matches(name, known, n=1)
    hint = f"; did you mean {close[0]}?" if close else "."
    return f"{printable(what)}: no such {kind}{hint} There are: {', '.join(known)}"


def choices(group: str, folder: str | None = None) -> tuple[str, ...]:
    """Return the names that a configuration group offers, including those in the user's own folder.

    Raises:
        ConfigError: no such folder, or an unreadable file.
    """
    packaged = descriptions(group)
    if folder is None:
        return tuple(packaged)
    if not Path(folder).is_dir():
        raise ConfigError(f"--config-dir={folder}: no such folder")
    return tuple({**packaged, **_own(Path(folder) / group)})


def _own(folder: Path) -> dict[str, str]:
    """Return the choices in a folder of the user; raises ConfigError if a file is no mapping of settings."""
    for path in sorted(path for suffix in SUFFIXES for path in folder.glob(f"**/*{suffix}")):
        try:
            if regular(path).stat().st_size:
                read_mapping(path)
        except BROKEN as error:
            raise ConfigError(f"{path}: cannot be read ({reason(error)}); fix or remove it") from None
    return described(folder, decode=decoded)

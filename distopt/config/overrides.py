"""Composing a configuration from the packaged defaults and overrides."""

import copy
import difflib
import itertools
import os
import pickle
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from importlib import resources
from pathlib import Path
from typing import TYPE_CHECKING, Any

from omegaconf import DictConfig, OmegaConf, open_dict
from omegaconf.errors import OmegaConfBaseException

from distopt.choices import described, descriptions, resolve, suggest
from distopt.compat.settings import completed
from distopt.config import model_files
from distopt.errors import ConfigError, listed
from distopt.files import formats
from distopt.files.untrusted import BROKEN, read_mapping, reason, regular
from distopt.settings import TUNED, flat, shown

if TYPE_CHECKING:
    from hydra.core.override_parser.types import Override

PLACES = ("output", "trackers_output")  # folders, in which `~` is the home folder
BUDGETS = ("steps", "tokens")  # that count before `epochs`
MOST_CHOICES = 100  # checked values of one override
GROUPS = (
    *("optimizer", "compression", "fold", "attack", "local", "schedule", "topology"),
    *("model", "dataset", "launcher", "cluster", "experiment"),
)


def compose(overrides: Sequence[str] = (), folder: str | None = None, name: str = "config") -> DictConfig:
    """Compose a configuration from the packaged defaults and Hydra overrides (`optimizer=agn`, `workers=8`).

    Args:
        overrides: as on the command line, each with one value; see `words`.
        folder: the user's own files, in subfolders as in `conf/`.
        name: the primary configuration.

    Raises:
        ConfigError: with every override that names something unknown, or with one that has several values.
    """
    overrides = canonical(words(overrides), folder)
    if name == "config":
        check_overrides(overrides, folder)
    check_single(overrides)
    return compose_unchecked(overrides, folder, name)


def words(overrides: Any) -> list[str]:
    """Return overrides as a list; one text may hold several of them, separated by spaces as in a shell.

    Raises:
        ConfigError: they are no texts.
    """
    if isinstance(overrides, str):
        try:
            return shlex.split(overrides)
        except ValueError as error:
            raise ConfigError(f"{overrides}: cannot be split into overrides ({reason(error)})") from None
    found = list(overrides) if isinstance(overrides, Iterable) and not isinstance(overrides, bytes) else [overrides]
    for word in found:
        if not isinstance(word, str):
            raise ConfigError(f"{word!r} is no override; give texts such as ['optimizer=agn', 'workers=8']")
    return found


def canonical(overrides: Sequence[str], folder: str | None = None) -> list[str]:
    """Return overrides with aliases replaced: `optimizer=FedAvg,DiLoCo` becomes `optimizer=averaging,diloco`."""

    def spelled(override: str) -> str:
        key, _, value = override.partition("=")
        group = key.partition("@")[0]
        if group not in GROUPS or not re.fullmatch(r"[\w/,! -]+", value):  # the rest is Hydra's grammar
            return override
        offered = choices(group, folder)
        return f"{key}={','.join(dict.fromkeys(resolve(group, name, offered) for name in value.split(',')))}"

    return [spelled(override) for override in model_files.plain(overrides)]


def check_single(overrides: Sequence[str]) -> None:
    """Raise ConfigError if an override has several values, which are several runs."""
    for override in parse(overrides):
        if override.is_sweep_override():
            raise ConfigError(
                f"{override.input_line}: several values are several runs: `distopt run -m`, or one call per value"
            )


def compose_unchecked(overrides: Sequence[str], folder: str | None = None, name: str = "config") -> DictConfig:
    """Compose without checking names: the files that overrides choose, and then the other values.

    Raises:
        ConfigError: something that cannot be set.
    """
    parsed = parse(overrides)
    chosen = tuple(word for word, override in zip(overrides, parsed, strict=True) if chooses(override))
    config = pickle.loads(pickle.dumps(base(chosen, folder, name)[1]))  # four times as fast as copy.deepcopy
    for override in filter(_names_code, parsed):
        config.model = model_files.settings(override.value())
    for override in parsed:
        if not (chooses(override) or _names_code(override)):
            value = override.value()
            own = override.key_or_group.startswith("model.") and any(map(_names_code, parsed))
            try:  # names in a mapping are checked with all others, and some belong to the user
                OmegaConf.update(
                    config, override.key_or_group, value, merge=True, force_add=own or isinstance(value, dict)
                )
            except OmegaConfBaseException as error:
                words = str(error).splitlines()[0]
                raise ConfigError(f"{override.input_line} with {' '.join(chosen) or name}: {words}") from None
    given = {override.key_or_group for override in parsed if not chooses(override) and override.value() is not None}
    for key in BUDGETS if given.intersection(("epochs", *BUDGETS)) else ():
        if key not in given:  # it is an experiment's, and another budget takes its place
            OmegaConf.update(config, key, None)
    for key in PLACES:
        if isinstance(place := config.get(key), str) and place.startswith("~"):
            OmegaConf.update(config, key, os.path.expanduser(place))
    return config


def base(chosen: Sequence[str], folder: str | None = None, name: str = "config") -> tuple[DictConfig, DictConfig]:
    """Compose the files that overrides choose; return Hydra's own settings and all others, not to be changed.

    The groups' search spaces are among the former, under `tune`. The packaged files do not change, so equal
    choices are composed once.
    """
    return _load(tuple(chosen), folder, name) if folder else _packaged(tuple(chosen), name)


@lru_cache(maxsize=1024)
def _packaged(chosen: tuple[str, ...], name: str) -> tuple[DictConfig, DictConfig]:
    return _load(chosen, None, name)


@contextmanager
def composing(chosen: Sequence[str], folder: str | None) -> Iterator[list[str]]:
    """Let Hydra read the packaged files and a folder; yield the overrides for it. Its errors become ConfigError."""
    from hydra import initialize_config_module
    from hydra.core.global_hydra import GlobalHydra
    from hydra.errors import HydraException

    overrides = list(map(at_home, chosen))
    if folder is not None:
        overrides.append(f"hydra.searchpath=['file://{Path(folder).absolute()}']")
    callers = GlobalHydra.instance().hydra  # of an application that uses Hydra itself
    GlobalHydra.instance().clear()
    try:
        with initialize_config_module("distopt.conf", version_base="1.3"):
            yield overrides
    except HydraException as error:
        raise ConfigError(_told(error)) from None
    finally:
        GlobalHydra.instance().hydra = callers


def _load(chosen: tuple[str, ...], folder: str | None, name: str) -> tuple[DictConfig, DictConfig]:
    from hydra import compose

    try:
        with composing(chosen, folder) as overrides:
            composed = compose(name, overrides=overrides, return_hydra_config=True)
    except BROKEN as error:
        raise ConfigError(_told(error)) from None
    hydra = copy.deepcopy(composed).hydra  # which may refer to the others
    with open_dict(hydra):
        hydra.tune = {group: _taken(composed.get(group)) for group in TUNED}
    with open_dict(composed):
        del composed["hydra"]
        if isinstance(cluster := composed.get("cluster"), DictConfig):
            formats.require_known("cluster", cluster.pop("format", None), f"cluster={cluster.get('name')}")
        if folder is not None:  # the user's files may be older than a setting that an override names
            given: Any = OmegaConf.to_container(composed)
            composed.merge_with(completed(given))
    if composed.get("experiment"):  # else its settings would be without effect
        raise ConfigError("experiment: the first line of its file must be `# @package _global_`")
    return hydra, composed


def _taken(group: Any) -> Any:
    """Remove the search space from a group's settings, of which it is none, and return it."""
    if not isinstance(group, DictConfig) or not isinstance(group.get("tune"), DictConfig):
        return None
    with open_dict(group):
        return OmegaConf.to_container(group.pop("tune"))


def chooses(override: "Override") -> bool:
    """Return whether an override selects files, or does more than set the value of an existing key."""
    key = override.key_or_group
    if _names_code(override):
        return False
    plain = not (override.is_add() or override.is_force_add() or override.is_delete()) and override.package is None
    return not plain or key in GROUPS or key.startswith("hydra") or "/" in key


def _names_code(override: "Override") -> bool:
    return override.key_or_group == "model" and model_files.names_code(override.value())


def _told(error: BaseException) -> str:
    """Return Hydra's message in one line, without its search path and OmegaConf's type information."""
    from hydra.errors import HydraException

    words = str(error).partition("Config search path")[0].partition("full_key")[0]
    return " ".join(words.split()) if isinstance(error, HydraException) else f"no configuration ({reason(error)})"


def parse(overrides: Sequence[str]) -> list["Override"]:
    """Parse overrides by Hydra's grammar.

    Raises:
        ConfigError: an override that does not follow the grammar.
    """
    from hydra.errors import HydraException

    parsed: list[Override] = []
    for override in map(at_home, overrides):
        try:
            parsed.append(_parsed(override))
        except (HydraException, *BROKEN) as error:
            raise ConfigError(
                f"{override}: cannot be parsed ({reason(error).partition(': ')[0]}); write KEY=VALUE, a list in "
                "quotes: 'KEY=[1, 2]', text with other characters than letters and digits in two pairs: 'KEY=\"VALUE\"'"
            ) from None
    return parsed


@lru_cache(maxsize=4096)  # the runs of a sweep have most words in common
def _parsed(override: str) -> "Override":
    from hydra.core.override_parser.overrides_parser import OverridesParser

    return OverridesParser.create().parse_override(override)


def at_home(override: str) -> str:
    """Return an override with values such as `~/data.csv` in the words of Hydra's grammar, which has no `~`."""
    key, sign, value = override.partition("=")
    values = (f'"{os.path.expanduser(each)}"' if each.startswith("~") else each for each in value.split(","))
    return key + sign + ",".join(values)


def check_overrides(overrides: Sequence[str], folder: str | None = None) -> None:
    """Check that overrides name existing choices and keys, also in sweeps.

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
            for each in (name for name in named if name not in there_are):
                meant = [f"{other}={each}" for other, names in offered.items() if each in names]  # such as local=adam
                hint_at = meant[0] if len(meant) == 1 else suggest(group, each, offered[group])
                problems.append(unknown(f"{key}={each}", each, offered[group], hint_at=hint_at))
            if valid := [each for each in named if each in there_are]:
                known[key] = f"{key}={valid[0]}"
        elif group.startswith("hydra") and not override.is_sweep_override():
            known[override.input_line] = override.input_line
    there = compose_unchecked([*known.values()], folder)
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
            if (close or "").rpartition(".")[2] != last and (others := _with(key)):
                problems.append(f"{key}: no such key; it belongs to {key.partition('.')[0]}={listed(others)}")
            else:
                problems.append(unknown(key, name, _siblings(there, parent), "key", close))
    if problems:
        raise ConfigError(problems)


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
    return sorted(str(k) for k in (node if isinstance(node, DictConfig) else config))


def _chosen(override: "Override", offered: Sequence[str]) -> Iterator[Any]:
    """Yield the choices that an override names."""
    from hydra.core.override_parser.types import Glob

    value = override.value()
    if isinstance(value, Glob):
        yield from value.filter(list(offered)) or value.include
    elif override.is_sweep_override():
        yield from override.sweep_string_iterator()
    else:
        yield value


def nearest(key: str, known: Sequence[str]) -> str | None:
    """Return the known key that a wrong one most likely stands for.

    That is one of the same last name, one whose initials it has (`lr`: `local.learning_rate`), or a similar one.
    """
    last = key.rpartition(".")[2]
    names = {each: each.rpartition(".")[2] for each in known}
    same = [each for each, name in names.items() if name == last]
    initials = [each for each, name in names.items() if "".join(word[:1] for word in name.split("_")) == last]
    close = difflib.get_close_matches(last, {*names.values()})
    similar = difflib.get_close_matches(key, [each for each in known if names[each] in close], n=1, cutoff=0)
    return next(iter([*same, *initials, *similar]), None)


def unknown(what: str, name: str, known: Sequence[str], kind: str = "choice", hint_at: str | None = None) -> str:
    """Return a message that a name does not exist, with the most similar name and all names."""
    close = [hint_at] if hint_at else difflib.get_close_matches(name, known, n=1)
    hint = f"; did you mean {close[0]}?" if close else "."
    return f"{what}: no such {kind}{hint} There are: {', '.join(known)}"


def choices(group: str, folder: str | None = None) -> tuple[str, ...]:
    """Return the names that a configuration group offers, including those in the user's own folder.

    Raises:
        ConfigError: no such folder, an unreadable file, or a file with the name of a packaged one, which Hydra would
            take.
    """
    packaged = descriptions(group)
    if folder is None:
        return tuple(packaged)
    if not Path(folder).is_dir():
        raise ConfigError(f"--config-dir={folder}: no such folder")
    own = _own(Path(folder) / group)
    if both := own.keys() & packaged.keys():
        name = min(both)
        raise ConfigError(f"{Path(folder) / group / name}.yaml: {group}={name} is there already; rename the file")
    return (*packaged, *own)


def _own(folder: Path) -> dict[str, str]:
    """Return the choices in a folder of the user; raises ConfigError if a file is no mapping of settings."""
    for path in sorted(folder.glob("**/*.yaml")):
        try:
            if regular(path).stat().st_size:
                read_mapping(path)
        except BROKEN as error:
            raise ConfigError(f"{path}: cannot be read ({reason(error)}); fix or remove it") from None
    return described(folder)

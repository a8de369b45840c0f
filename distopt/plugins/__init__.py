"""Code from outside distopt: by entry point, or named as `module:attribute` or `file.py:attribute`.

Code that is not installed has a bundle of its sources. Bundles are part of a run's code hash, are sent to its workers
and are copied into its folder. This holds for every setting that `named` finds.
"""

import importlib
import os
import re
import sys
import traceback
from collections.abc import Callable, Hashable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import cache, partial
from importlib.metadata import entry_points
from itertools import count
from operator import attrgetter
from pathlib import Path
from types import ModuleType
from typing import Any

from distopt.errors import ConfigError, advise_installing, listed
from distopt.plugins import pickled, sources
from distopt.plugins.sources import bundle_of, file_of, frozen, held, receive
from distopt.schema.choices import descriptions
from distopt.settings import flat
from distopt.system.files import bundle, reads
from distopt.system.files.untrusted import BROKEN, reason
from distopt.system.terminal import warn_once
from distopt.system.torch_devices import keep_on_cpu

__all__ = [
    "bundle_of",
    "bundles",
    "file_of",
    "find",
    "frozen",
    "hash_reads",
    "held",
    "line_at",
    "line_of",
    "module_of",
    "name_of",
    "named",
    "receive",
    "registered",
    "short",
    "version",
    "watching",
]

#: the settings that may name code; optimizers and compressors may hold others, as `optimizer.server.name`
KEYS = re.compile(
    r"(optimizer|compression)(\..+)?\.name|(local|fold|attack|topology|schedule)\.name"
    r"|model\.(name|loss)|dataset\.(validation_)?factory"
)


def named(config: Mapping[str, Any], prefix: str = "") -> dict[str, str]:
    """Return the settings of a configuration, or of some of its groups, that name a module or a file."""
    found: dict[str, str] = {}
    for key, value in config.items():  # not `settings.flat`, in which a dotted key of a foreign file could hide one
        if isinstance(value, Mapping):
            found |= named(value, f"{prefix}{key}.")
        elif ":" in str(value) and KEYS.fullmatch(f"{prefix}{key}"):
            found[f"{prefix}{key}"] = str(value)
    return found


def bundles(config: Mapping[str, Any]) -> dict[str, bundle.Bundle]:
    """Return the sources of the user's code in a configuration, by name; raises ConfigError."""
    return {name: found for key, name in named(config).items() if (found := _bundle(name, f"{key}={name}"))}


def version(config: Mapping[str, Any]) -> Hashable:
    """Return a key for caches, which changes with a configuration's code and the files it reads; raises ConfigError."""

    def one(key: str, name: str) -> Hashable:
        if (found := _bundle(name, f"{key}={name}")) and not (found.problem or found.module):
            return found.digest
        made = find("", name, key)
        _alive[id(made)] = made
        return id(made)  # the object need not be hashable

    return tuple((one(key, name), reads.generation) for key, name in named(config).items())


_alive: dict[int, Any] = {}  # so that no other object gets their ids


def watching(settings: Mapping[str, Any]) -> AbstractContextManager[None]:
    """Return a context in which the user's factory in a group's settings is called, for `hash_reads`."""
    if ":" not in (name := str(settings.get("name"))):
        return nullcontext()
    return reads.watching(_list_texts(settings), str(file[0].parent) if (file := file_of(name)) else "")


def hash_reads(config: Mapping[str, Any]) -> dict[str, str]:
    """Return the files that a configuration's code has read so far, as in `{"model.name:settings.json": "9f2c…"}`.

    A path is relative to the code's root, so that it is the same wherever the project lies.
    """
    hashes, by_name = {}, bundles(config)
    for key, name in named(config).items():
        if code := by_name.get(name):
            texts = _list_texts(config[key.partition(".")[0]]) | code.paths | {name.partition(":")[0]}
            for path, content in sorted(reads.list_read(texts).items()):
                hashes[f"{key}:{os.path.relpath(path, code.root or '.')}"] = content
    return hashes


def _list_texts(settings: Mapping[str, Any]) -> set[str]:
    return {value for value in flat(settings).values() if isinstance(value, str)}


def find(kind: str, name: str, key: str | None = None) -> Any | None:
    """Return what another package offers under a name, or None.

    Args:
        kind: `optimizers`, `models` or `datasets`: the entry-point group is `distopt.KIND`.
        name: of an entry point, or `module:attribute` of something importable.
        key: the setting that has the name; by default that of the group.

    Raises:
        ConfigError: it cannot be imported.
    """
    given = f"{key or f'{kind[:-1]}.name'}={name}"
    if ":" not in name and (target := _registered(kind).get(name)):
        if key is None and name in descriptions(kind[:-1]):
            warn_once(f"{given}: the entry point {target} hides the packaged one; rename it to use both")
        name = target
    module, colon, attribute = name.rpartition(":")
    if not colon:
        return None
    if copy := sources.copy_of(name) or (file_of(name) and _bundle(name, given)):
        found = _in_bundle(copy, attribute, given)
        sources.complete(name)
        return found
    if name in sources.objects:
        return sources.objects[name]
    try:
        found = attrgetter(attribute)(_imported(module or attribute, given))
    except (ModuleNotFoundError, AttributeError) as error:
        way = "install its package or put its folder on PYTHONPATH"
        way = "define it in this notebook or script, or name a file" if module == sources.MAIN else way
        raise ConfigError(f"{given}: {error}; {way}") from None
    sources.complete(name)
    return found


def module_of(path: Path, given: str) -> ModuleType:
    """Import a file as `find` does; raises ConfigError, whose message begins with `given`."""
    module: ModuleType = _loaded(bundle.imported, _bundle(f"{path}:", given), given)
    return module


def name_of(made: Any, taken: Mapping[str, Any] | None = None) -> str:
    """Return a name by which `find` finds a function or class; `taken` are the objects that must keep their names."""
    inner = made.func if isinstance(made, partial) else made
    home, path = getattr(inner, "__module__", None), getattr(inner, "__qualname__", type(inner).__name__)
    with suppress(AttributeError):
        if attrgetter(path)(sys.modules.get(str(home))) is made and not str(home).startswith(bundle.ALIAS):
            sources.objects.pop(f"{home}:{path}", None)
            return f"{home}:{path}"
    word = re.sub(r"\W", "", getattr(inner, "__name__", path))
    words = (word if n == 1 else f"{word}_{n}" for n in count(1))
    names = (f"{sources.MAIN}:{each}" for each in words if getattr(sys.modules[sources.MAIN], each, made) is made)
    name = next(each for each in names if (taken or {}).get(each, made) is made)
    sources.objects[name] = made
    return name


def short(name: str) -> str:
    """Return a name as tables and figures show it: without the folders of its file, and without `__main__`."""
    file = file_of(name)
    return f"{file[0].stem}:{file[1]}" if file else name.removeprefix(f"{sources.MAIN}:")


def name_choice(settings: Mapping[str, Any]) -> str:
    """Return the short name of a group's choice. A data set from Python is named after its function."""
    return short(settings["factory" if settings["name"] == "object" else "name"])


def line_of(cause: BaseException | Callable[..., Any]) -> str:
    """Return ` (line 7 of mine.py)`: where the user's code raised an error, or defines a function; else nothing."""
    places: list[tuple[str, int | None]] = []
    if isinstance(cause, BaseException):
        places = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(cause.__traceback__)]
        places += [(cause.filename, cause.lineno)] if isinstance(cause, SyntaxError) and cause.filename else []
    elif code := getattr(cause, "__code__", None):
        places = [(code.co_filename, code.co_firstlineno)]
    return next(filter(None, (line_at(file, line) for file, line in reversed(places))), "")


def line_at(file: str, line: int | None) -> str:
    """Return the same for a line of a file, if that is the user's."""
    if "ipykernel_" in file or file.startswith("<ipython"):
        return f" (line {line} of its cell)"
    return "" if file.startswith("<") or bundle.installed(Path(file)) else f" (line {line} of {Path(file).name})"


def _bundle(name: str, given: str) -> bundle.Bundle | None:
    try:
        return bundle_of(name)
    except BROKEN as error:
        if not file_of(name):  # `find` says what is wrong with it
            return None
        raise ConfigError(f"{given}: cannot be read ({reason(error)}); give the path of a Python file") from None


def _loaded(load: Callable[[Any], Any], copy: bundle.Bundle | None, given: str) -> Any:
    try:
        with keep_on_cpu():
            return load(copy)
    except (Exception, SystemExit) as error:  # code of others may fail in any way
        way = "put it into a file, and name that" if load is pickled.loaded else "fix it"
        way = "install what it imports" if isinstance(error, ImportError) else way
        way = "save it as UTF-8" if "null bytes" in str(error) else way
        way += f": {advise_installing('torch')}" * (getattr(error, "name", None) == "torch")
        way += ', and keep scripts under `if __name__ == "__main__":`' * isinstance(error, SystemExit)
        why = f"{type(error).__name__}: {error.msg if isinstance(error, SyntaxError) else reason(error)}"
        raise ConfigError(f"{given}: importing it fails{line_of(error)} with {why}; {way}") from error


def _in_bundle(copy: bundle.Bundle, attribute: str, given: str) -> Any:
    if copy.entry.endswith(pickled.SUFFIX):
        return _loaded(pickled.loaded, copy, given)
    module = _loaded(bundle.imported, copy, given)
    try:
        return attrgetter(attribute)(module)
    except AttributeError:
        own = [name for name, it in vars(module).items() if getattr(it, "__module__", None) == module.__name__]
        raise ConfigError(f"{given}: the file has no {attribute}; it defines {listed(own) or 'nothing'}") from None


def registered(kind: str) -> list[str]:
    """Return the names of the entry points of a kind; see `find`."""
    return [*_registered(kind)]


@cache
def _registered(kind: str) -> Mapping[str, str]:
    """Return the entry points of all packages by name, as `module:attribute`; to look takes 20 ms."""
    return {point.name: f"{point.module}:{point.attr}" for point in entry_points(group=f"distopt.{kind}")}


def _imported(module: str, given: str) -> ModuleType:
    """Import a module; raise ModuleNotFoundError if it, or one that it needs, is not there."""
    try:
        with keep_on_cpu(), reads.watching([module], ""):
            return importlib.import_module(module)
    except ModuleNotFoundError:
        raise
    except Exception as error:  # code of others may fail in any way
        why = f"{type(error).__name__}: {reason(error)}{line_of(error)}"
        raise ConfigError(f"{given}: its module fails with {why}") from error

"""Which version of the user's code a name stands for: what is on disk or in the notebook, or a copy of it.

A command reads each file once (`frozen`), so an edit cannot change a sweep halfway. It hands these bundles to its other
processes (`held`, `receive`). A resumed or replayed run takes them from its folder.
"""

import sys
from collections.abc import Callable, Hashable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import Any

from distopt.plugins import pickled
from distopt.system.files import bundle
from distopt.system.files.bundle import Bundle

MAIN = "__main__"

_copies: dict[str, Bundle] = {}  # from another process or from a run's folder, by name
_read: dict[str, Bundle | None] | None = None  # by this process, within `frozen`
_computed: dict[Hashable, Any] | None = None  # by `compute_once`, within `frozen`
objects: dict[str, Any] = {}  # that were passed in Python and have no importable name


def file_of(name: str) -> tuple[Path, str] | None:
    """Return the file and the attribute of a name such as `./model.py:Net`; None for any other name."""
    path, _, attribute = name.rpartition(":")
    return (Path(path).expanduser().absolute(), attribute) if path.endswith(".py") else None


def copy_of(name: str) -> Bundle | None:
    """Return the copy that takes the place of what a name means in this process."""
    return _copies.get(name) or _of_same_file(name, _copies)


def _of_same_file(name: str, bundles: Mapping[str, Bundle | None]) -> Bundle | None:
    """Return the bundle of another name in the same file, so that a file has one version."""
    file = file_of(name)
    return file and next((each for other, each in bundles.items() if (file_of(other) or ())[:1] == file[:1]), None)


def bundle_of(name: str) -> Bundle | None:
    """Return the sources of what a name stands for; None if it is installed. Raises one of `untrusted.BROKEN`."""
    if (copy := copy_of(name)) or ":" not in name:
        return copy
    known = {} if _read is None else _read
    if name not in known:
        known[name] = _of_same_file(name, known) or _current(name)
    return known[name]


def _current(name: str) -> Bundle | None:
    if file := file_of(name):
        return bundle.of(file[0])
    home, _, attribute = name.partition(":")
    if name in objects:
        return pickled.of(attribute, objects[name])
    if (module := sys.modules.get(home)) is None:
        return bundle.of_module(home)
    if home == MAIN or module.__spec__ is None:
        return pickled.of(attribute, attrgetter(attribute)(module))
    return bundle.of_module(home)


def complete(name: str) -> None:
    """Add to a name's bundle the modules that its import has made findable, as by a change of `sys.path`."""
    if _read is None or copy_of(name) or not (before := _read.get(name)) or before.checksum:
        return
    after = compute_once(("after its import", before.root, before.entry), partial(_current, name))
    if after and after.other_roots != before.other_roots:
        files = dict(sorted({**after.files, **before.files}.items()))
        completed = before._replace(files=files, other_roots=after.other_roots)
        _read.update({other: completed for other, each in _read.items() if each == before})


@contextmanager
def frozen(copies: Mapping[str, Bundle] | None = None) -> Iterator[None]:
    """Read the sources of each name only once within a block, and use `copies` for the names that they have."""
    global _copies, _read, _computed
    before = _copies, _read, _computed
    if _read is None:
        bundle.forget_outdated()
    _read = {} if _read is None else _read
    _computed = {} if _computed is None else _computed
    _copies = _copies | (added := _needed(copies or {}))
    try:
        yield
    finally:
        _copies, _read, _computed = before
        for each in added.values():
            if each.module:  # else a later `import` would find the copy
                bundle.forget(each)


def compute_once[T](key: Hashable, compute: Callable[[], T]) -> T:
    """Return something that depends on what the user's code reads; within `frozen` it is computed only once."""
    known = {} if _computed is None else _computed
    key = key, *(each.digest for each in _copies.values())
    if key not in known:
        known[key] = compute()
    value: T = known[key]
    return value


def held() -> dict[str, Bundle]:
    """Return the bundles in use within `frozen`, for `receive` in another process."""
    return {name: each for name, each in (_read or {}).items() if each} | _copies


def receive(bundles: Mapping[str, Bundle]) -> None:
    """Use the bundles of another process from now on; objects of their modules can then be unpickled."""
    global _copies
    _copies = _needed(bundles)
    for each in _copies.values():
        bundle.activate(each)


def _needed(copies: Mapping[str, Bundle]) -> dict[str, Bundle]:
    """Return copies without those whose original this process has."""
    known = _read or {}
    return {name: each for name, each in copies.items() if known.get(name) != each and not bundle.importable(each)}

"""The folder `code/` of a run: copies of the user's files, and `index.json`, which says what they are copies of."""

import json
import operator
import os
import platform
import re
import shutil
from collections.abc import Iterable, Mapping
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

from distopt import plugins
from distopt.errors import ResultsError
from distopt.plugins.pickled import KEPT_BYTES, PORTABLE, SUFFIX, TEXT
from distopt.system.files import bundle
from distopt.system.files.atomic import write_atomically
from distopt.system.files.bundle import FOLDER, Bundle
from distopt.system.files.places import list_moved
from distopt.system.files.untrusted import BROKEN, read_mapping, reason, regular

_SOURCE = re.compile(r"""["']?(?:.*:(?P<function>\w+)|(?:.*/)?(?P<file>[^/]+)\.py)["']?""")
INDEX = "index.json"


def refusal(sources: Bundle) -> str | None:
    """Return why a run's folder gets no copy of a bundle; None if it gets one."""
    large = sources.checksum and len(sources.files[sources.entry]) > KEPT_BYTES
    return f"it reads more than {KEPT_BYTES // 2**20} MB of variables" if large else sources.problem


def store(bundles: Mapping[str, Bundle], folder: Path) -> None:
    """Copy bundles into a run's folder, in place of earlier ones. Where file names clash, one gets a subfolder."""
    files: dict[Path, bytes] = {}
    index: dict[str, Any] = {}
    for name, each in bundles.items():
        if not refusal(each):
            places = (Path(str(n or "")) for n in count())
            place = next(p for p in places if all(files.get(p / f, text) == text for f, text in each.files.items()))
            files |= {place / file: source for file, source in each.files.items()}
            index[name] = each._asdict() | {"files": [*each.files], "folder": str(place)}
    files[Path(INDEX)] = json.dumps(index, indent=1).encode()
    with suppress(*BROKEN):  # a resumed run may have the only copy, which no crash must find half written
        if all(regular(folder / FOLDER / file).read_bytes() == source for file, source in files.items()):
            return
    if (folder / FOLDER).is_symlink():  # in a foreign folder it could point to any of the user's files
        (folder / FOLDER).unlink()
    shutil.rmtree(folder / FOLDER, ignore_errors=True)
    for file, source in files.items():
        (path := folder / FOLDER / file).parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, source)


def copies(folder: Path, config: Mapping[str, Any]) -> dict[str, Bundle]:
    """Return a run's copies of the code that some of its settings name, for `plugins.frozen`; check its trust first.

    Raises:
        ResultsError: they are damaged, or are only bytecode of another version of Python.
    """
    stored = read_copies(folder, config)
    for name, sources in stored.items():
        if sources.checksum:
            stored[name] = _suit_this_python(sources, folder, name)
    return {name: _relocate(sources, folder) for name, sources in stored.items()}


def read_copies(folder: Path, config: Mapping[str, Any]) -> dict[str, Bundle]:
    """Return `copies` with the roots that they had when the run was made; raises ResultsError."""
    names, index = plugins.named(config).values(), folder / FOLDER / INDEX
    try:
        if not (names and index.exists()):
            return _without_index(folder, names)
        entries = read_mapping(index)
        found = {name: entries.get(name) or _find_moved_entry(name, entries) for name in names}
        return {name: _read(index.parent, **entry) for name, entry in found.items() if entry}
    except BROKEN as error:
        way = "restore it, or remove it to use the original files"
        raise ResultsError(f"{folder / FOLDER}: the run's code cannot be read ({reason(error)}); {way}") from None


def short_name(optimizer: str) -> str:
    """Return an optimizer's function, or else its file: `signum` for `./mine.py:signum`."""
    found = _SOURCE.fullmatch(optimizer)
    return found["function"] or found["file"] if found else optimizer


def remove_folder(name: str) -> str:
    """Return `mine.py:Net` for `/project/mine.py:Net`; the name of anything but a file stays as it is."""
    path, _, attribute = name.rpartition(":")
    return f"{os.path.basename(path)}:{attribute}" if path.endswith(".py") else name


def _suit_this_python(sources: Bundle, folder: Path, name: str) -> Bundle:
    """Return a pickled function without the bytecode of another version of Python, which would crash this process."""
    try:
        then = str(read_mapping(folder / "run.json")["versions"]["python"])
    except BROKEN as error:
        raise ResultsError(f"{folder}: run.json lacks its Python's version ({reason(error)}); restore it") from None
    now = platform.python_version()
    if then.split(".")[:2] == now.split(".")[:2] or sources.entry.endswith(PORTABLE):
        return sources
    stem = sources.entry.removesuffix(SUFFIX)
    if stem + PORTABLE in sources.files:
        return sources._replace(entry=stem + PORTABLE)
    text = sources.files.get(stem + TEXT)
    with suppress(*BROKEN):
        if (defined := plugins.bundle_of(name)) and text in (None, defined.files.get(stem + TEXT)):
            return defined
    where = f", as {folder / FOLDER / (stem + TEXT)} has it" if text else ""
    raise ResultsError(
        f"{folder}: {plugins.short(name)} is stored as bytecode of Python {then}, which Python {now} cannot run; "
        f"define it again in this notebook or script{where}"
    )


def _find_moved_entry(name: str, entries: Mapping[str, Any]) -> Any:
    """Return the entry of a file that a resumed run has recorded in another folder; None if there is none."""

    def count_equal_folders(other: str) -> int:
        return sum(map(operator.eq, reversed(other.split("/")), reversed(name.split("/")), strict=False))

    alike = [other for other in entries if remove_folder(other) == remove_folder(name)]
    return entries[max(alike, key=count_equal_folders)] if alike else None


def _relocate(sources: Bundle, folder: Path) -> Bundle:
    """Return a bundle whose `__file__` lies where its project has moved, so that it finds the files beside it."""
    original = Path(sources.root, sources.entry)
    if original.suffix != ".py" or os.path.exists(original):
        return sources
    for place in list_moved(original, folder):
        if place.as_posix().endswith(f"/{sources.entry}") and os.path.isfile(place):
            return sources._replace(root=str(place.parents[sources.entry.count("/")]))
    return sources


def _read(code: Path, folder: str, files: list[str], **fields: Any) -> Bundle:
    if fields["entry"] not in files or any(Path(f).is_absolute() or ".." in Path(f).parts for f in (folder, *files)):
        raise ValueError(f"{INDEX} names a file that is not in it")
    return Bundle(files={file: regular(code / folder / file).read_bytes() for file in files}, **fields)


def _without_index(folder: Path, names: Iterable[str]) -> dict[str, Bundle]:
    """Return the copy that release 0.3 made of a model's file."""
    found = {}
    for name in names:
        if (file := plugins.file_of(name)) and (copy := bundle.stored(folder, file[0])):
            sources = bundle.of(copy)
            found[name] = sources._replace(root=str(file[0].parents[sources.entry.count("/")]))
    return found

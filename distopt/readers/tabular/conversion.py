"""Tables that do not fit into memory: their numbers and labels, in files that are made once."""

import hashlib
import json
import os
import tempfile
from collections.abc import Callable, Iterator
from itertools import accumulate
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.mapped import Mapped
from distopt.datasets.spec import InputFile
from distopt.errors import DataError, unwritten
from distopt.readers.tabular import formats
from distopt.readers.tabular.columns import ROOM, Parquet
from distopt.readers.tabular.options import TableSpec, make_cache_key
from distopt.readers.tabular.roles import Roles
from distopt.system.files import digest, memory
from distopt.system.files.folders import cache
from distopt.system.files.untrusted import BROKEN, CSV_ROOM, need, read_mapping, reason, unpacked_size

SHARE = 0.5  # of the free memory; a table that needs more by estimate is converted
CACHE = "tables"
NOTES = "notes.json"
FORM = "5"  # of the files that are made; another one makes them anew
#: settings by which a table is read
SAID = ("encoding", "skip_rows", "header", "sep", "decimal", "na_values", "keep_default_na", "clean", "precedent")
OF_CODES = ("categorical", "follows_schema")  # and by which categories such as 1.10 are read as text
NUMBER = np.dtype("<f8")


class Columns(NamedTuple):
    """What is taken of a table: features (N, d), labels (N,) or (N, labels), and values of the key (N,)."""

    x: Any
    y: np.ndarray
    key: np.ndarray | None


def is_large(file: InputFile) -> bool:
    """Return whether a table needs too much memory; of what cannot be read, False."""
    if file.on_disk is not None:
        return file.on_disk
    most = SHARE * memory.free()

    def needed(path: Path) -> int:
        if (form := formats.format_of(path)) == "parquet":
            table = Parquet(str(path))
            return table.rows * len(table.schema) * ROOM
        return 0 if form == "arrow" else unpacked_size(path, most / CSV_ROOM) * CSV_ROOM

    try:
        return any(total > most for total in accumulate(map(needed, formats.sources(file.path))))
    except BROKEN:  # whoever reads it says why
        return False


def convert(file: InputFile, spec: TableSpec, roles: Roles, parts: Iterator[Columns], notes: dict[str, Any]) -> Columns:
    """Return the `parts` of a table as one, of which the features stay in a file of the cache; they are written once.

    Iterating over the parts fills in `notes`, which is plain JSON; it is cached with them, and restored.

    Raises:
        DataError: the table has changed in between, or there is no room in the cache.
    """
    try:
        content = digest.of_file(file.path)
    except BROKEN as error:
        raise DataError(f"{file.setting}: cannot be read ({reason(error)})") from error
    text = json.dumps(
        [FORM, content, roles[:3], roles.cased, *make_cache_key(spec, *SAID, *OF_CODES), spec.kind, file.charset],
        default=list,
    )
    target = cache(CACHE) / hashlib.blake2b(text.encode(), digest_size=16).hexdigest()

    def finish(folder: Path) -> None:
        if digest.of_file(file.path) != content:
            raise DataError(f"{file.setting}: has changed while it was read; restart the run")
        (folder / NOTES).write_text(json.dumps(notes), encoding="utf-8")

    try:
        if not target.exists():
            _write(parts, target, finish, file.path)
    except OSError as error:
        error.filename = error.filename or target.parent
        raise DataError(f"{file.setting}: {unwritten(error)} with XDG_CACHE_HOME") from error
    try:
        notes |= read_mapping(target / NOTES)
        return _read(target, len(roles.features), Path(file.path).name)
    except MemoryError as error:
        raise DataError(f"{file.setting}: cannot be read ({reason(error)})") from error
    except BROKEN as error:
        raise DataError(f"{file.setting}: {target} is damaged ({reason(error)}); delete it") from error


def _write(parts: Iterator[Columns], target: Path, finish: Callable[[Path], None], name: str) -> None:
    """Write a folder, which appears under its name once it is whole, whoever else writes the same."""
    target.parent.mkdir(parents=True, exist_ok=True)
    y, by = _Column(), _Column()
    with tempfile.TemporaryDirectory(dir=target.parent) as above:
        folder = Path(above) / target.name
        folder.mkdir()
        with (folder / "x.bin").open("wb") as file:
            for part in parts:
                file.write(np.ascontiguousarray(part.x, NUMBER).data)
                if y and (part.y.dtype.kind == "U") != y.is_text:
                    raise DataError(f"{name}: its labels are numbers in some rows and text in others; fix them")
                y.add(part.y)
                if part.key is not None:
                    by.add(part.key)
            file.flush()
            os.fsync(file.fileno())
        if not y:
            raise DataError(f"{name}: holds no samples with a label")
        finish(folder)
        y.save(folder / "y.npz")
        if by:
            by.save(folder / "key.npz")
        try:
            folder.rename(target)
        except OSError:  # somebody was faster, and may be reading it
            if not target.is_dir():
                raise


def _read(folder: Path, width: int, name: str) -> Columns:
    """Return what `_write` wrote; raises one of `BROKEN`."""
    file = folder / "x.bin"
    x = Mapped(file, NUMBER, 0, (file.stat().st_size // (NUMBER.itemsize * width), width))
    y, names = _arrays(folder / "y.npz")
    if len(names):
        need(y.size * names.itemsize, f"the text of labels in {name}")
        y = names[y]
    if len(y) != len(x):
        raise ValueError(f"{len(x)} samples, but {len(y)} labels")
    if not (folder / "key.npz").exists():
        return Columns(x, y, None)
    by, keys = _arrays(folder / "key.npz")
    return Columns(x, y, keys[by] if len(keys) else by)


def _arrays(path: Path) -> tuple[np.ndarray, np.ndarray]:
    with path.open("rb") as file, np.load(file) as found:
        return found["values"], found["names"]


class _Column:
    """Labels in pieces: numbers as they are, texts as places in a list of them."""

    def __init__(self) -> None:
        self._places: dict[str, int] = {}
        self._pieces: list[np.ndarray] = []

    def __bool__(self) -> bool:
        return bool(self._pieces)

    @property
    def is_text(self) -> bool:
        return bool(self._places)

    def add(self, values: np.ndarray) -> None:
        if values.dtype.kind in "OU":
            names, codes = np.unique(values, return_inverse=True)
            places = [self._places.setdefault(str(name), len(self._places)) for name in names]
            values = np.array(places, np.int32)[codes].reshape(values.shape)
        self._pieces.append(values)

    def save(self, path: Path) -> None:
        """Write the array `values`, and the sorted `names` of which they are places, none of numbers."""
        pieces = self._pieces
        if {each.dtype.str[1:] for each in pieces} == {"i8", "u8"} and all(each.min() >= 0 for each in pieces):
            pieces = [each.astype(np.uint64) for each in pieces]  # together they would be float64
        values, names = np.concatenate(pieces), np.zeros(0, "U1")
        if self._places:
            texts = np.array(list(self._places))
            order = np.argsort(texts)
            ranks = np.empty(len(order), np.int32)
            ranks[order] = np.arange(len(order))
            values, names = ranks[values], texts[order]
        with path.open("wb") as file:
            np.savez(file, values=values, names=names)
            file.flush()
            os.fsync(file.fileno())

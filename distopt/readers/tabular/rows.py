"""The rows of a table as records, with nested values and with text as it is written."""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any

import numpy as np

from distopt.datasets.cells import folded, tidy
from distopt.datasets.spec import InputFile
from distopt.errors import DataError
from distopt.readers.tabular import formats, jsonl
from distopt.readers.tabular.columns import opened
from distopt.readers.tabular.frames import UNNAMED, head, pieces
from distopt.readers.tabular.options import TableSpec


def records(file: InputFile, spec: TableSpec, names: Collection[str]) -> Iterator[dict[str, Any]]:
    """Yield the rows of a table, with those of some fields that they have.

    Names of fields are `folded`, both those given and those returned. Raises DataError.
    """
    with file.reading():
        for record in _records(file, spec.with_options(keep_default_na=False), names):
            yield {own: value for name, value in record.items() if (own := folded(name)) in names}


def _records(file: InputFile, spec: TableSpec, names: Collection[str]) -> Iterator[Mapping[Any, Any]]:
    paths = formats.sources(file.path)
    if formats.format_of(paths[0]) not in formats.TABLES:
        first = head(file, spec.options)
        for piece in pieces(file, spec.options, first._replace(table=first.table.astype(str))):
            piece.require_sound(piece.find_all(names))
            yield from piece.table.fillna("").to_dict("records")
        return
    for shard, path in enumerate(paths):
        if (form := formats.require(path, *formats.TABLES)) == "jsonl":
            encoding = file.choose_encoding(spec.options.encoding, shard)
            yield from filter(None, jsonl.records(path, encoding, kept=False))
            continue
        columns = opened(path, form)
        for batch in columns.table([name for name in columns.schema.names if folded(name) in names]).to_batches(1024):
            for row in batch.to_pylist():
                yield {name: _restore_objects(value) for name, value in row.items()}


def _restore_objects(value: Any) -> Any:
    """Return a nested value of Arrow as JSON has it.

    A struct has the keys of all objects in its column, with null for those that it lacked. A map is a list of pairs.
    """
    if isinstance(value, list) and value and isinstance(value[0], tuple):
        return {key: _restore_objects(item) for key, item in value}
    if isinstance(value, list):
        return [_restore_objects(item) for item in value]
    if isinstance(value, dict):
        return {key: _restore_objects(item) for key, item in value.items() if item is not None}
    return value


def list_fields(file: InputFile, spec: TableSpec) -> list[str]:
    """Return the names of the fields that any record of a table has, as they are written. Raises DataError."""
    names: dict[str, None] = {}
    with file.reading():
        for shard, path in enumerate(formats.sources(file.path)):
            if (form := formats.format_of(path)) == "jsonl":
                found = jsonl.records(path, file.choose_encoding(spec.options.encoding, shard), kept=False)
                names |= dict.fromkeys(name for record in found for name in record)
            elif form in formats.TABLES:
                names |= dict.fromkeys(opened(path, form).schema.names)
            elif not names:  # shards of delimited text are read with the columns of the first
                names = dict.fromkeys(head(file, spec.options).table.columns)
    return [name for name in names if not UNNAMED.fullmatch(name)]


def keys(file: InputFile, spec: TableSpec) -> np.ndarray | None:
    """Return `dataset.key` of each record; None if it is not set, or a validation table lacks it. Raises DataError."""
    if spec.key is None:
        return None
    first = head(file, spec.options)
    if not file.is_training and first.find(spec.key) is None:
        return None
    name = folded(first.column(spec.key, "key", file.path))
    values = (each.get(name) for each in records(file, spec, [name]))
    found = ["" if each is None else tidy(each) for each in values]
    if file.is_training and "" in found:
        where = f"{found.count(''):,} records of {file.path}, first in record {found.index('') + 1:,}"
        raise DataError(f"dataset.key={spec.key}: missing in {where}; add it, or remove them")
    whole = all(re.fullmatch(r"0|-?[1-9][0-9]{0,17}", each) for each in found)
    return np.array([*map(int, found)] if whole else found)

"""Documents in a column of text: their bytes, one document after the other, in a file that is made once."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np

from distopt.datasets.dataset import Dataset
from distopt.datasets.joined import joined
from distopt.datasets.language import user_documents
from distopt.datasets.language.blocks import SEPARATOR
from distopt.datasets.language.streams import Stream, cut, text
from distopt.datasets.language.tokenizer import KEY
from distopt.datasets.mapped import chunks
from distopt.datasets.reading import reading
from distopt.datasets.tabular import formats
from distopt.datasets.tabular.columns import kind, opened
from distopt.datasets.tabular.frames import Frame, head, pieces
from distopt.datasets.tabular.roles import documents_in, key_in
from distopt.errors import DataError, listed
from distopt.schema.dataset import find_scheme
from distopt.system.files import digest

FORM = "1"  # of the files that are made; another one makes them anew
BORDER = bytes([SEPARATOR])
COLUMNAR = ("parquet", "arrow")


def load(settings: Mapping[str, Any]) -> Dataset:
    """Return the documents of a column in blocks of bytes, see `cut`, with a byte 0 between two documents.

    What follows that byte cannot be predicted, and has the weight 0. Missing and empty documents are left out. For a
    partition by `dataset.key`, see `user_documents`.

    Raises:
        DataError: a file is missing or damaged, the column is no text, a document holds a byte 0, or there is no room
            for the bytes in the cache.
    """
    settings = {**settings, "keep_default_na": False}
    firsts = {key: outline(settings, key) for key in ("file", "validation_file") if settings.get(key)}
    by = key_in(firsts["file"], settings) if find_scheme(settings).is_by_label else None
    columns = {key: column_of(first, {**settings, "file": settings[key]}, (by,)) for key, first in firsts.items()}
    if by:
        return user_documents.load(settings, columns)
    streams = [_stream(settings, key, first, columns[key]) for key, first in firsts.items()]
    idle = f"dataset.key={settings.get('key')}: has no effect; to give each user a client, set dataset.partition=key"
    return cut(settings, *streams, documents=KEY not in settings)._replace(warnings=(idle,) * bool(settings.get("key")))


def outline(settings: Mapping[str, Any], key: str) -> Frame:
    """Return the columns of the table that a setting names, with few of its rows or none; raises DataError."""
    with reading(settings, key):
        path = formats.sources(settings[key])[0]
        return _schema(path, form) if (form := formats.format_of(path)) in COLUMNAR else head(settings, key)


def column_of(frame: Frame, settings: Mapping[str, Any], others: tuple[str | None, ...] = ()) -> str:
    """Return the column of texts: that of the settings, one with a customary name, or the only one besides `others`."""
    offered = [name for name in frame.texts if name not in (*others, *frame.apart)]
    if (found := documents_in(frame, settings) or (offered[0] if len(offered) == 1 else None)) is None:
        way = "choose one with dataset.text" + f" and dataset={frame.detected['format']}" * ("text" not in settings)
        has = f"the text columns {listed(offered)}; {way}" if offered else "no column of text"
        records = "; instruction records have messages, prompt and completion, or instruction and output"
        raise DataError(f"dataset.file={settings['file']}: has {has}{records * (KEY in settings and not others[1:])}")
    if found not in frame.texts:
        raise DataError(f"dataset.text={found}: holds numbers in {settings['file']}; choose a text")
    return found


def _stream(settings: Mapping[str, Any], key: str, first: Frame, column: str) -> Stream:
    file = settings[key]
    with reading(settings, key):
        paths, content = formats.sources(file), digest.of_file(file)
    columnar = first.detected["format"] in COLUMNAR
    how = "" if columnar else str(first.detected)

    def parts() -> Iterator[Any]:
        found = _of_columns(paths, column, settings, key) if columnar else _of_rows(first, column, settings, key)
        border = b""
        for row, document in enumerate(found):
            if BORDER in bytes(document):
                told = f"row {row} of column {column} holds a byte 0, which separates documents"
                raise DataError(f"dataset.{key}={file}: {told}; remove it")
            if len(document):
                yield from (border, document)
                border = BORDER

    written = joined(f"{FORM}\0{content}\0{column}{how}", parts, f"dataset.text={column}")
    number = sum(int(np.count_nonzero(chunk == SEPARATOR)) for _, chunk in chunks(written)) + bool(len(written))
    return text(written, file, f"{number:,} documents in the column {column}, ")


def _schema(path: Path, form: str) -> Frame:
    """Return the columns of a file without their values, of which one row group may be large."""
    import pandas as pd

    schema = opened(path, form).schema
    columns = {each.name: pd.Series(dtype=str if kind(each) == "text" else float) for each in schema if kind(each)}
    unread = {each.name: str(each.type) for each in schema if not kind(each)}
    return Frame(pd.DataFrame(columns), {}, unread, {"format": form})


def _of_columns(paths: list[Path], name: str, settings: Mapping[str, Any], key: str) -> Iterator[Any]:
    """Yield the bytes of each row, without decoding them."""
    with reading(settings, key):
        for path in paths:
            file = opened(path, formats.require(path, *COLUMNAR))
            if name not in file.schema.names or kind(file.schema.field(name)) != "text":
                raise ValueError(f"{path.name} lacks the column of text {name} of the first file")
            for scalar in (scalar for batch in file.batches(name) for scalar in batch):
                value = scalar.value if hasattr(scalar, "dictionary") else scalar  # where texts are encoded
                yield memoryview(value.as_buffer()) if value is not None and value.is_valid else b""


def _of_rows(first: Frame, name: str, settings: Mapping[str, Any], key: str) -> Iterator[bytes]:
    for piece in pieces(settings, key, first):
        yield from (str(each).encode(errors="replace") for each in piece.table[name].fillna(""))

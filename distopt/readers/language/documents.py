"""Documents in a column of text: their bytes, one document after the other, in a file that is made once."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np

from distopt.datasets.dataset import SEPARATOR
from distopt.datasets.language.streams import Stream, cut_blocks, text
from distopt.datasets.mapped import chunks
from distopt.datasets.notes import Notes
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import InputFile
from distopt.datasets.transforms.tokenizer import PIECE, Tokenizer
from distopt.errors import DataError, listed
from distopt.readers.joined import joined
from distopt.readers.language import user_documents
from distopt.readers.tabular import formats
from distopt.readers.tabular.columns import kind, opened
from distopt.readers.tabular.frames import Frame, head, pieces
from distopt.readers.tabular.options import TableOptions, TableSpec
from distopt.readers.tabular.roles import documents_in, key_in
from distopt.schema.dataset import BLOCK, SCHEMES
from distopt.system.files import digest

FORM = "2"  # of the files that are made; another one makes them anew
BORDER = bytes([SEPARATOR])
COLUMNAR = ("parquet", "arrow")
RECORDS_HINT = "; instruction records have messages, prompt and completion, or instruction and output"


def read(spec: TableSpec, tokenizer: Tokenizer | None, notes: Notes) -> RawSamples:
    """Return the documents of a column in blocks of bytes, see `cut_blocks`, with a byte 0 between two documents.

    What follows that byte cannot be predicted, and has the weight 0. Missing and empty documents are left out. For a
    partition by `dataset.key`, see `user_documents`.

    Raises:
        DataError: a file is missing or damaged, the column is no text, a document holds a byte 0, or there is no room
            for the bytes in the cache.
    """
    spec = spec.with_options(keep_default_na=False)
    outlines = {file: outline(file, spec.options) for file in spec.files}
    note_reading(outlines, notes)
    user_column = key_in(outlines[spec.file], spec) if SCHEMES[spec.partition].is_by_label else None
    hint = RECORDS_HINT if tokenizer else ""
    columns = {file: find_text_column(outlines[file], file, spec, [user_column], hint) for file in spec.files}
    if tokenizer and spec.is_context_auto:
        training = _read_stream(spec.file, spec.options, outlines[spec.file], columns[spec.file])
        spec = spec._replace(context=min(spec.context, max(BLOCK, _count_longest(training, tokenizer))))
    if user_column:
        return user_documents.read(columns, spec, tokenizer, notes)
    if spec.key:
        notes.warn(f"dataset.key={spec.key}: has no effect; to give each user a client, set dataset.partition=key")
    streams = [_read_stream(file, spec.options, outlines[file], columns[file]) for file in spec.files]
    return cut_blocks(streams, spec, tokenizer, notes)


def outline(file: InputFile, options: TableOptions) -> Frame:
    """Return the columns of a table, with few of its rows or none; raises DataError."""
    with file.reading():
        path = formats.sources(file.path)[0]
        return _schema(path, form) if (form := formats.format_of(path)) in COLUMNAR else head(file, options)


def note_reading(outlines: Mapping[InputFile, Frame], notes: Notes) -> None:
    """Store how some tables are written, and say so unless it is UTF-8."""
    for file, frame in outlines.items():
        notes.detected[file.key] = frame.detected
        if frame.detected.get("encoding", "utf-8") != "utf-8":
            notes.describe(f"{file.path}: {frame.described()}")


def find_text_column(frame: Frame, file: InputFile, spec: TableSpec, besides: list[str | None], hint: str = "") -> str:
    """Return the column of `dataset.text`, one with a customary name, or the only text column `besides` some others."""
    offered = [name for name in frame.texts if name not in (*besides, *frame.apart)]
    column = documents_in(frame, file, spec.options) or (offered[0] if len(offered) == 1 else None)
    if column is None:
        remedy = "dataset.text" if spec.offers("text") else f"dataset.text and dataset={frame.detected['format']}"
        found = f"the text columns {listed(offered)}; choose one with {remedy}" if offered else "no column of text"
        raise DataError(f"{file.setting}: has {found}{hint}")
    if column not in frame.texts:
        raise DataError(f"dataset.text={column}: holds numbers in {file.path}; choose a text")
    return column


def _read_stream(file: InputFile, options: TableOptions, first: Frame, column: str) -> Stream:
    with file.reading():
        paths, content = formats.sources(file.path), digest.of_file(file.path)
    columnar = first.detected["format"] in COLUMNAR
    how = "" if columnar else str(first.detected)

    def parts() -> Iterator[Any]:
        found = _of_columns(paths, column, file) if columnar else _of_rows(first, column, file, options)
        border = b""
        for row, document in enumerate(found):
            if BORDER in bytes(document):
                told = f"row {row} of column {column} holds a byte 0, which separates documents"
                raise DataError(f"{file.setting}: {told}; remove it")
            if len(document):
                yield from (border, document)
                border = BORDER

    written = joined(f"{FORM}\0{content}\0{column}{how}", parts, f"dataset.text={column}")
    number = sum(int(np.count_nonzero(chunk == SEPARATOR)) for _, chunk in chunks(written)) + bool(len(written))
    return text(written, file.path, f"{number:,} documents in the column {column}, ")._replace(has_documents=True)


def _count_longest(stream: Stream, tokenizer: Tokenizer) -> int:
    """Return the tokens of the document with the most bytes, or of its beginning if it is far longer than a block."""
    start, longest = 0, (0, 0)  # the size of a document, and where it starts
    for offset, chunk in chunks(stream.tokens):
        ends = offset + np.flatnonzero(chunk == SEPARATOR)
        if len(ends):
            starts = np.array([start, *(ends[:-1] + 1)])
            index = (ends - starts).argmax()
            longest = max(longest, (int(ends[index] - starts[index]), int(starts[index])))
            start = int(ends[-1]) + 1
    size, start = max(longest, (len(stream.tokens) - start, start))
    return len(tokenizer.start) + len(tokenizer.stream(stream.tokens[start : start + min(size, PIECE)]))


def _schema(path: Path, form: str) -> Frame:
    """Return the columns of a file without their values, of which one row group may be large."""
    import pandas as pd

    schema = opened(path, form).schema
    columns = {each.name: pd.Series(dtype=str if kind(each) == "text" else float) for each in schema if kind(each)}
    unread = {each.name: str(each.type) for each in schema if not kind(each)}
    return Frame(pd.DataFrame(columns), {}, unread, {"format": form})


def _of_columns(paths: list[Path], name: str, file: InputFile) -> Iterator[Any]:
    """Yield the bytes of each row, without decoding them."""
    with file.reading():
        for path in paths:
            table = opened(path, formats.require(path, *COLUMNAR))
            if name not in table.schema.names or kind(table.schema.field(name)) != "text":
                raise ValueError(f"{path.name} lacks the column of text {name} of the first file")
            for scalar in (scalar for batch in table.batches(name) for scalar in batch):
                value = scalar.value if hasattr(scalar, "dictionary") else scalar  # where texts are encoded
                yield memoryview(value.as_buffer()) if value is not None and value.is_valid else b""


def _of_rows(first: Frame, name: str, file: InputFile, options: TableOptions) -> Iterator[bytes]:
    for piece in pieces(file, options, first):
        piece.require_sound([name])
        yield from (str(each).encode(errors="replace") for each in piece.table[name].fillna(""))

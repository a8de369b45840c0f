"""Texts for language models: the bytes of their UTF-8 are the tokens."""

from collections.abc import Iterator
from pathlib import Path

import numpy as np

from distopt.datasets.language.streams import Stream, cut_blocks, text
from distopt.datasets.mapped import Mapped
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import InputFile
from distopt.readers.joined import joined
from distopt.readers.language import documents
from distopt.readers.tabular import formats
from distopt.readers.tabular.options import TableOptions, TableSpec
from distopt.system.files import digest
from distopt.system.files import text as texts
from distopt.system.files.untrusted import packing, regular

Options = TableOptions  # of which a text has only the encoding; its file may turn out to be a table of documents


def read(spec: TableSpec, pretrained: Pretrained, notes: Notes) -> RawSamples:
    """Return a text in blocks of bytes, see `cut_blocks`; raises DataError."""
    encoding = spec.options.encoding
    with spec.file.reading():
        is_table = encoding != "raw" and formats.format_of(formats.sources(spec.file.path)[0]) in formats.TABLES
    if is_table:
        return documents.read(spec, pretrained.tokenizer, notes)
    return cut_blocks([_read_stream(file, encoding, notes) for file in spec.files], spec, pretrained.tokenizer, notes)


def _read_stream(file: InputFile, given: str, notes: Notes) -> Stream:
    """Return a text as UTF-8; `given` is `dataset.encoding`."""
    with file.reading():
        paths = formats.sources(file.path)
        if given != "raw":
            formats.require(paths[0], "text", "svmlight", "binary")
        encodings = [None if given == "raw" else texts.encoding(path, given) for path in paths]
        if given == "auto" and file.charset != "auto":  # also for the shards that are written like the first
            encodings = [file.charset if each == encodings[0] else each for each in encodings]
        notes.detected[file.key] = {"encoding": encodings[0] or "raw", "files": len(paths)}
        if given != "raw" and None in encodings:
            notes.warn(f"{file.setting}: is no text; set dataset=tokens, or dataset.encoding=raw for its bytes")
        if len(paths) == 1 and (given == "raw" or _plain(paths[0], encodings[0])):
            return text(Mapped(regular(paths[0]), np.uint8, 0, (paths[0].stat().st_size,)), file.path)
        mark = f"text\0{digest.of_file(file.path)}\0{encodings}"

    def converted() -> Iterator[bytes]:
        with file.reading():
            for path, encoding in zip(paths, encodings, strict=True):
                yield from texts.as_utf8(path, encoding) if encoding else texts.blocks(path)

    more = f"{len(paths)} files, " * (len(paths) > 1) + f"from {encodings[0] or 'binary'}, "
    return text(joined(mark, converted, f"dataset.{file.key}"), file.path, more)


def _plain(path: Path, encoding: str | None) -> bool:
    """Return whether a file needs no conversion."""
    return not packing(path) and (
        not encoding or (encoding == "utf-8" and not any(b"\r" in it for it in texts.blocks(path)))
    )

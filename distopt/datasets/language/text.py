"""Texts for language models: the bytes of their UTF-8 are the tokens."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np

from distopt.datasets.dataset import Dataset
from distopt.datasets.joined import joined
from distopt.datasets.language import documents
from distopt.datasets.language.streams import Stream, cut, text
from distopt.datasets.mapped import Mapped
from distopt.datasets.reading import reading
from distopt.datasets.tabular import formats
from distopt.errors import DataError
from distopt.system.files import digest
from distopt.system.files import text as texts
from distopt.system.files.untrusted import packing, regular


def load(settings: Mapping[str, Any]) -> Dataset:
    """Return a text in blocks of bytes, see `cut`.

    Raises:
        DataError: the file is missing, or too short for a block in each part.
    """
    if settings["name"] == "pydoc":
        content = _pydoc()
        return cut(settings, text(content, "pydoc"))._replace(content=digest.of_arrays([content]))
    with reading(settings):
        paths, given = formats.sources(settings["file"]), settings.get("encoding", "auto")
        form = "binary" if given == "raw" else formats.require(paths[0], "text", "svmlight", "binary", *formats.TABLES)
    if form in formats.TABLES:
        return documents.load(settings)
    keys = [key for key in ("file", "validation_file") if settings.get(key)]
    streams, encodings = zip(*(_read_stream(settings, key) for key in keys), strict=True)
    detected, warnings = {}, []
    for key, of_files in zip(keys, encodings, strict=True):
        detected[key] = {"encoding": of_files[0] or "raw", "files": len(of_files)}
        if given != "raw" and None in of_files:
            remedy = "set dataset=tokens, or dataset.encoding=raw for its bytes"
            warnings.append(f"dataset.{key}={settings[key]}: is no text; {remedy}")
    return cut(settings, *streams)._replace(warnings=tuple(warnings), detected=detected)


def _read_stream(settings: Mapping[str, Any], key: str) -> tuple[Stream, list[str | None]]:
    """Return the text that a setting names, and the encoding of each of its files."""
    with reading(settings, key):
        paths, given = formats.sources(settings[key]), settings.get("encoding", "auto")
        if given != "raw":
            formats.require(paths[0], "text", "svmlight", "binary")
        encodings = [None if given == "raw" else texts.encoding(path, given) for path in paths]
        if len(paths) == 1 and (given == "raw" or _plain(paths[0], encodings[0])):
            return text(Mapped(regular(paths[0]), np.uint8, 0, (paths[0].stat().st_size,)), settings[key]), encodings
        mark = f"text\0{digest.of_file(settings[key])}\0{given}"

    def converted() -> Iterator[bytes]:
        with reading(settings, key):
            for path, encoding in zip(paths, encodings, strict=True):
                yield from texts.as_utf8(path, encoding) if encoding else texts.blocks(path)

    more = f"{len(paths)} files, " * (len(paths) > 1) + f"from {encodings[0] or 'binary'}, "
    return text(joined(mark, converted, f"dataset.{key}"), settings[key], more), encodings


def _plain(path: Path, encoding: str | None) -> bool:
    """Return whether a file needs no conversion."""
    return not packing(path) and (
        not encoding or (encoding == "utf-8" and not any(b"\r" in it for it in texts.blocks(path)))
    )


def _pydoc() -> np.ndarray:
    """Return the topics of Python's help, in the order of their names; they differ between versions of Python."""
    try:
        from pydoc_data.topics import topics
    except ImportError as error:
        raise DataError("dataset=pydoc: this Python comes without the texts of help(); choose dataset=text") from error
    return np.frombuffer("\n\n".join(text for _, text in sorted(topics.items())).encode(), np.uint8)

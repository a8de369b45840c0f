"""The one way in for files of text: unpacked, and decoded. All functions raise one of `untrusted.BROKEN`."""

import io
from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path

from distopt.system.files.encodings import SAMPLE, encoding_of
from distopt.system.files.untrusted import BLOCK, packing, unpacked


def head(path: Path, size: int = SAMPLE) -> bytes:
    """Return the first bytes of a file, unpacked."""
    with unpacked(path, 0) if packing(path) else path.open("rb") as file:  # which fills no large buffer
        return file.read(size)


def blocks(path: Path, per_byte: int = 0, size: int = BLOCK) -> Iterator[bytes]:
    """Yield the content of a file, unpacked; `per_byte` is as for `unpacked`."""
    with unpacked(path, per_byte) as file:
        while block := file.read(size):
            yield block


def encoding(path: Path, given: str = "auto") -> str | None:
    """Return the encoding of a file, unless one is given; None if it holds no text."""
    state = path.stat()
    return _detected(path.absolute(), state.st_size, state.st_mtime_ns) if given == "auto" else given


def decodes_alike(path: Path, one: str, other: str) -> bool:
    """Return whether two encodings give a file the same text, as code pages do that share its few accents."""
    return one == other or all(block.decode(one, "replace") == block.decode(other, "replace") for block in blocks(path))


def opened(path: Path, given: str = "auto", per_byte: int = 0, newline: str | None = None) -> io.TextIOWrapper:
    """Open a file as text, without its byte-order mark; by default all line ends become line feeds.

    Bytes that the encoding cannot have become U+FFFD.
    """
    if (found := encoding(path, given)) is None:
        raise ValueError("it is no text")
    return io.TextIOWrapper(unpacked(path, per_byte), "utf-8-sig" if found == "utf-8" else found, "replace", newline)


def as_utf8(path: Path, given: str = "auto", per_byte: int = 0) -> Iterator[bytes]:
    """Yield a text in UTF-8, with line feeds at the end of its lines."""
    with opened(path, given, per_byte) as file:
        while block := file.read(BLOCK):
            yield block.encode()


@lru_cache(maxsize=256)
def _detected(path: Path, *changes: int) -> str | None:
    del changes
    return encoding_of(blocks(path, size=SAMPLE))

"""Which character encoding some bytes have."""

import re
from collections.abc import Iterable
from itertools import filterfalse, islice

SAMPLE = 1 << 16  # bytes by which a file's format is judged, and of a block for `encoding_of`
BLOCKS = 4  # by which an encoding is judged
_CELL_END = re.compile(rb"[\r\n,;\t]")


def encoding_of(blocks: Iterable[bytes]) -> str | None:
    """Return the encoding of a file's content; None if it is no text. All of it is read if it is ASCII."""
    import chardet

    sample = _take_sample(blocks)
    name = chardet.detect(sample, encoding_era=chardet.EncodingEra.MODERN_WEB, compat_names=False)["encoding"]
    return "utf-8" if name == "ascii" else name


def decoded(content: bytes) -> str:
    """Return the text of a small file; raises ValueError if it is none."""
    if (encoding := encoding_of([content])) is None:
        raise ValueError("it is no text")
    return content.decode(encoding, "replace")


def _take_sample(blocks: Iterable[bytes]) -> bytes:
    """Return the first distinct cells that are not ASCII; without any, the first block.

    The numbers and repeated categories of a table would distort the statistics of its letters.
    """
    rest, first = iter(blocks), b""
    for block in rest:
        first = first or block
        if not block.isascii():
            break
    else:
        return first
    part = b"".join([block, *islice(rest, BLOCKS - 1)])
    if b"\0" in part:  # UTF-16 or binary content, which cannot be cut at single bytes
        return part
    *cells, unfinished = _CELL_END.split(part)
    distinct = dict.fromkeys(filterfalse(bytes.isascii, cells))
    return b"\n".join([*distinct, unfinished])

"""A stand-in for the files of Austen's novels."""

import gzip
import struct
import zlib
from pathlib import Path

from distopt.datasets.builtin import austen

NOVELS = [[f"Title {i}", "", "It is a truth é", "universally acknowledged"] for i in range(6)]
HEAD = b"X\n" + struct.pack(">4i", 3, 0x40201, 0x30500, 5) + b"UTF-8"


def record(lines: list[str], **wrong: int) -> bytes:
    """A vector of texts in R's XDR, packed; `wrong` replaces its kind, its count, the size or a length."""
    body = HEAD + struct.pack(">2i", wrong.get("kind", 16), wrong.get("count", len(lines)))
    for line in map(str.encode, lines):
        body += struct.pack(">2i", 0x40009, wrong.get("length", len(line))) + line
    return struct.pack(">i", wrong.get("size", len(body))) + zlib.compress(body)


def written(folder: Path, records: list[bytes], **wrong: int) -> Path:
    places, first = [], wrong.get("first", 0)
    for each in records:
        places.append(austen.PAIR + struct.pack(">2i", first, len(each)))
        first += len(each)
    (folder / "Rdata.rdx").write_bytes(gzip.compress(HEAD + struct.pack(">i", len(places)) + b"".join(places)))
    (folder / "Rdata.rdb").write_bytes(b"".join(records))
    return folder

"""Writing files so that readers see the old content or the new, never half of it."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO


@contextmanager
def replacing(path: Path) -> Iterator[IO[bytes]]:
    """Open a file that replaces `path` once it is written and on the disk."""
    partial = path.with_name(f".{path.name}.partial")
    try:
        if partial.is_symlink():  # in a foreign folder it could point to any of the user's files
            partial.unlink()
        with partial.open("w+b") as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        partial.replace(path)
    except OSError as error:
        with suppress(OSError):
            partial.unlink()
        if error.errno and not error.filename:
            error.filename = str(path)
        raise


def write_atomically(path: Path, content: bytes) -> None:
    """Write a small file by `replacing`."""
    with replacing(path) as file:
        file.write(content)

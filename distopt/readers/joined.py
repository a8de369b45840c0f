"""Bytes that are made of a user's files once, and kept in the cache."""

import hashlib
import os
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import numpy as np

from distopt.datasets.mapped import Mapped
from distopt.errors import DataError, unwritten
from distopt.system.files.folders import cache

CACHE = "documents"


def joined(mark: str, parts: Callable[[], Iterable[Any]], setting: str) -> Mapped:
    """Return the bytes of all parts, one after the other; they are made unless the cache has them by this mark.

    Raises:
        DataError: there is no room; the message begins with `setting`.
    """
    target = cache(CACHE) / f"{hashlib.blake2b(mark.encode(), digest_size=16).hexdigest()}.bin"
    try:
        if not target.exists():
            _write(parts(), target)
        return Mapped(target, np.uint8, 0, (target.stat().st_size,))
    except OSError as error:
        error.filename = error.filename or target.parent
        raise DataError(f"{setting}: {unwritten(error)} with XDG_CACHE_HOME") from error


def _write(parts: Iterable[Any], target: Path) -> None:
    """Write a file, which appears under its name once it is whole, whoever else writes the same."""
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent) as folder:
        partial = Path(folder) / target.name
        with partial.open("wb") as file:
            for content in parts:
                file.write(content)
            file.flush()
            os.fsync(file.fileno())
        try:
            os.link(partial, target)
        except FileExistsError:  # somebody was faster, and may be reading it
            pass
        except OSError:  # a file system without links
            os.replace(partial, target)

"""What is done when a write fails whose content must not be lost: it is retried, and then goes elsewhere."""

import os
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

from distopt.system.files import scratch
from distopt.system.files.folders import count_free_bytes

PATIENCE_S = 10.0  # Slurm kills a job 30 seconds after its SIGTERM
PAUSE_S = 0.5
T = TypeVar("T")


def retry_write(write: Callable[[], T]) -> T:
    """Call a function until it raises no OSError, for at most `PATIENCE_S`, as while a file server restarts."""
    deadline = time.monotonic() + PATIENCE_S
    while time.monotonic() < deadline:
        with suppress(OSError):
            return write()
        time.sleep(PAUSE_S)
    return write()


def make_refuge(size: int) -> Path:
    """Make a folder among the temporary files or in the user's home, preferably where so many bytes are free."""
    places = str(scratch.folder()), tempfile.gettempdir(), os.path.expanduser("~")
    *earlier, last = sorted(places, key=lambda place: (count_free_bytes(place) or 0) < 2 * size)
    for place in earlier:
        with suppress(OSError):
            return Path(tempfile.mkdtemp(prefix="distopt-rescued-", dir=place))
    return Path(tempfile.mkdtemp(prefix="distopt-rescued-", dir=last))

"""What is done when a write fails whose content must not be lost: it is retried, and then goes elsewhere."""

import math
import os
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from distopt.errors import UnwritableError
from distopt.system.files import scratch
from distopt.system.files.folders import count_free_bytes

PATIENCE_S = 10.0  # Slurm kills a job 30 seconds after its SIGTERM
PAUSE_S = 0.5


_outputs: set[Path] = set()  # that were writable when a sweep or search of this process began
_gave_up_at = -math.inf


def retry_write[T](write: Callable[[], T]) -> T:
    """Call a function until it raises no OSError, for at most `PATIENCE_S`, as while a file server restarts.

    Writes that follow a lasting failure do not wait again, so that many of them take no longer than one.
    """
    global _gave_up_at
    deadline = math.inf
    while True:
        try:
            result = write()
        except OSError:
            now = time.monotonic()
            deadline = min(deadline, now + PATIENCE_S)
            if now >= deadline or now - _gave_up_at < PATIENCE_S:
                _gave_up_at = now
                raise
            time.sleep(PAUSE_S)
        else:
            _gave_up_at = -math.inf
            return result


def open_output(folder: Path | str) -> None:
    """Make the folder of a sweep or search, for `retry_in_output`; raises UnwritableError at once if it cannot be."""
    try:
        Path(folder).mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise describe_unwritable(folder, error) from None
    if os.access(folder, os.W_OK):
        _outputs.add(Path(folder).resolve())


def retry_in_output[T](folder: Path, write: Callable[[], T]) -> T:
    """Retry a write within a folder of `open_output`. Any other may be read-only for good, and gets one attempt."""
    place = folder.resolve()
    return write() if _outputs.isdisjoint([place, *place.parents]) else retry_write(write)


def require_writable(folder: Path | str, size: int = 0) -> None:
    """Make a folder if it is missing; raises UnwritableError unless it takes a file of so many bytes."""
    try:
        Path(folder).mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryFile(prefix=".", dir=folder) as file:
            file.write(os.urandom(size))  # zeros might take no room
    except OSError as error:
        raise describe_unwritable(folder, error) from None


def describe_unwritable(folder: Path | str, error: OSError) -> UnwritableError:
    """Return the error for an output folder in which a write has failed."""
    remedy = "repeat the command once it can be, or choose another folder"
    return UnwritableError(f"output={folder}: cannot be written ({error.strerror}); {remedy}")


def make_refuge(size: int) -> Path:
    """Make a folder among the temporary files or in the user's home, preferably where so many bytes are free."""
    places = str(scratch.folder()), tempfile.gettempdir(), os.path.expanduser("~")
    *earlier, last = sorted(places, key=lambda place: (count_free_bytes(place) or 0) < 2 * size)
    for place in earlier:
        with suppress(OSError):
            return Path(tempfile.mkdtemp(prefix="distopt-rescued-", dir=place))
    return Path(tempfile.mkdtemp(prefix="distopt-rescued-", dir=last))

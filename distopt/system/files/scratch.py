"""Large arrays that are rarely read, such as checkpoints and snapshots, in memory-mapped temporary files.

They are NumPy arrays like any other. `release` takes their pages out of the process; the kernel writes them to disk
when memory runs short. The files have no names, so they vanish with their last array, also if the process is killed.
"""

import math
import mmap
import os
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any

import numpy as np

from distopt.system.files import memory
from distopt.system.terminal import run_warnings

IN_MEMORY = 2**25  # bytes that are not worth a file
FILE = 2**28  # bytes of a file at least; it takes disk space only where it is used
PIECE = 2**24  # bytes that are copied at a time
SMALL = 2**16  # bytes that are not worth releasing
ALIGN = 64
OVERFLOW_SHARE = 0.1  # of the free memory, which the arrays of one `Scratch` may take if the disk is full


class NoRoom(OSError):
    """A scratch file cannot be made, or cannot grow."""


class _Releasable(mmap.mmap):
    """A shared mapping of a file: pages that the process drops keep their content."""


def folder() -> Path:
    """Return `$TMPDIR`, or else /var/tmp: /tmp is often in memory."""
    usual = not os.environ.get("TMPDIR") and os.access("/var/tmp", os.W_OK | os.X_OK)
    return Path("/var/tmp" if usual else tempfile.gettempdir())


def mapped(handle: int, size: int) -> np.ndarray:
    """Return the bytes of an open file as an array whose pages `release` can drop."""
    return np.frombuffer(_Releasable(handle, size), np.uint8)


def reserve(handle: int, start: int, size: int, where: Path) -> None:
    """Allocate a part of a file, since a write to a mapping on a full file system kills the process; raises NoRoom."""
    with _allocating(size, where):
        if size and hasattr(os, "posix_fallocate"):
            os.posix_fallocate(handle, start, size)


@contextmanager
def _allocating(size: int, where: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise NoRoom(f"no room for {size:,} bytes in {where} ({error.strerror}); set TMPDIR to a larger disk") from None


def _find_whole(array: Any) -> Any:
    """Return the array of which another one is a view."""
    while isinstance(getattr(array, "base", None), np.ndarray):
        array = array.base
    return array


def is_mapped(array: Any) -> bool:
    """Return whether an array is a part of a `mapped` one."""
    return isinstance(getattr(getattr(_find_whole(array), "base", None), "obj", None), _Releasable)


def release(array: Any) -> None:
    """Drop the pages of a contiguous part of a `mapped` array from this process; any other array stays as it is."""
    if is_mapped(array) and array.nbytes:
        whole = _find_whole(array)
        start = array.ctypes.data - whole.ctypes.data
        before = start % mmap.PAGESIZE
        whole.base.obj.madvise(mmap.MADV_DONTNEED, start - before, before + array.nbytes)


def as_bytes(array: np.ndarray) -> np.ndarray:
    """Return the bytes of an array in C order; a view if it is contiguous."""
    return np.ascontiguousarray(array).reshape(-1).view(np.uint8)


def copy(target: np.ndarray, source: np.ndarray) -> None:
    """Copy an array into a contiguous one of its type and size, and release both piece by piece."""
    if source.nbytes <= SMALL:
        np.copyto(target, source)
        return
    written, read = as_bytes(target), as_bytes(source)
    for start in range(0, len(read), PIECE):
        pieces = written[start : start + PIECE], read[start : start + PIECE]
        np.copyto(*pieces)
        for piece in pieces:
            release(piece)


def loaded(array: np.ndarray) -> np.ndarray:
    """Return a copy in memory."""
    found = np.empty(array.shape, array.dtype)
    copy(found, array)
    return found


class Scratch:
    """Allocates arrays: the first bytes `in_memory`, the rest in files; on a full disk, in memory if that is ample."""

    def __init__(self, in_memory: int = IN_MEMORY) -> None:
        self._file: IO[bytes] | None = None
        self._room = np.empty(0, np.uint8)  # that file
        self._used, self._spare = 0, in_memory
        self._overflow = 0  # bytes that are in memory for lack of room

    def empty(self, shape: tuple[int, ...], dtype: Any = np.uint8) -> np.ndarray:
        """Return a new array; raises NoRoom."""
        size = math.prod(shape) * np.dtype(dtype).itemsize
        if size <= self._spare:
            self._spare -= size
            return np.empty(shape, dtype)
        try:
            return self._allocate_in_file(size).view(dtype).reshape(shape)
        except NoRoom:
            if self._file:
                self._file.truncate(self._used)  # a failed reservation may keep all that was free
            self._close()
            if self._overflow + size > OVERFLOW_SHARE * memory.free():
                raise
        self._overflow += size
        run_warnings.add(f"{folder()} has no room for scratch files, so memory holds them; set TMPDIR to a larger disk")
        return np.empty(shape, dtype)

    def _allocate_in_file(self, size: int) -> np.ndarray:
        if self._file is None or self._used + size > len(self._room):
            self._close()
            with _allocating(size, folder()):
                self._file, self._used = tempfile.TemporaryFile(dir=folder()), 0  # noqa: SIM115 - see `_close`
                self._file.truncate(max(size, FILE))
                self._room = mapped(self._file.fileno(), max(size, FILE))
        start = self._used
        reserve(self._file.fileno(), start, size, folder())
        self._used += size + -size % ALIGN
        return self._room[start : start + size]

    def add(self, array: np.ndarray) -> np.ndarray:
        """Return a copy of an array."""
        kept = self.empty(array.shape, array.dtype)
        copy(kept, array)
        return kept

    def _close(self) -> None:
        if self._file:
            self._file.close()  # its mapping stays
        self._file = None

    def __del__(self) -> None:
        self._close()


def copies(arrays: Mapping[str, np.ndarray]) -> dict[str, np.ndarray]:
    """Return copies of arrays in a new `Scratch`; names of one array stay names of one array."""
    scratch = Scratch()
    distinct = {id(array): array for array in arrays.values()}
    made = {identity: scratch.add(array) for identity, array in distinct.items()}
    return {name: made[id(array)] for name, array in arrays.items()}

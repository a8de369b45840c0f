"""Locks, so that one process makes a run and writes its folder; they end with the process, also after a crash."""

import fcntl
import os
import time
import weakref
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from distopt.errors import ResultsError

LOCK = ".lock"  # a file: on NFS the lock of a directory is not seen by other machines
PATIENCE_S, POLL_S = 0.2, 0.02  # `held` takes the lock for a moment


def held(folder: Path) -> bool:
    """Return whether a process writes the folder; True where that cannot be told."""
    return _locked(folder / LOCK) is not False


def _locked(path: Path) -> bool | None:
    """Return whether a file is locked; None where that cannot be told."""
    try:
        handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    except OSError as error:
        return False if isinstance(error, FileNotFoundError) else None
    try:
        fcntl.flock(handle, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError) or None
    finally:
        os.close(handle)
    return False


def is_free(folder: Path) -> bool:
    """Return whether no process is known to write the folder."""
    return not _locked(folder / LOCK)


class Lock:
    """A lock on a run's folder, held until `release`, garbage collection or the end of the process."""

    def __init__(self, folder: Path) -> None:
        """Lock the folder; on a file system without locks do nothing.

        Raises:
            ResultsError: another process holds the lock.
        """
        deadline = time.monotonic() + PATIENCE_S
        while not (claim := Claim(folder / LOCK)).taken:
            if time.monotonic() > deadline:
                raise ResultsError(f"{folder}: its run is still in progress; wait for its end, or stop it")
            time.sleep(POLL_S)
        self.release = claim.release


class Claim:
    """A lock by name, for what has no folder yet: a file that is there while the lock is held.

    `taken` tells whether this process has it; on a file system without locks everybody has.
    """

    def __init__(self, path: Path) -> None:
        """Take the lock if nobody has it."""
        self._path = path
        self._end: Callable[[], object] = lambda: None
        self.taken = True
        while (handle := self._open()) is not None:
            try:
                fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                self.taken = False
            except OSError:  # a file system without locks
                pass
            if self.taken and not self._is_there(handle):  # its owner removed it in the meantime
                os.close(handle)
                continue
            self._end = weakref.finalize(self, _give_back, handle, path.absolute() if self.taken else None)
            return

    def _open(self) -> int | None:
        try:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            return os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o666)
        except OSError:  # whoever cannot write here says so when making the run's folder
            return None

    def _is_there(self, handle: int) -> bool:
        try:
            return os.path.samestat(os.stat(self._path), os.fstat(handle))
        except FileNotFoundError:
            return False

    def release(self) -> None:
        """Give the lock back."""
        self._end()


def _give_back(handle: int, path: Path | None) -> None:
    if path is not None:
        with suppress(OSError):
            os.unlink(path)
    os.close(handle)

"""Optuna's journal in the folder of a tuning: shared by processes in turns, and repaired after a crash."""

import json
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import optuna
from optuna.storages import BaseStorage, JournalStorage
from optuna.storages.journal import JournalFileBackend, JournalFileOpenLock

from distopt.analysis.tuning.record import JOURNAL
from distopt.errors import ResultsError, UnwritableError, unwritten
from distopt.system.files import formats
from distopt.system.files.lock import Claim
from distopt.system.files.rescue import require_writable, retry_write
from distopt.system.files.untrusted import regular

POLL_S = 0.05
OPENING = b'{"op_code"'  # of every record


def journal(folder: Path) -> BaseStorage:
    """Open the journal in a folder, or begin one.

    Raises:
        ResultsError: the file is something else, has a newer format, or cannot be written.
    """
    optuna.logging.set_verbosity(optuna.logging.ERROR)
    path = folder / JOURNAL
    formats.check_folder("tuning", folder)
    try:
        return retry_write(partial(_open, path))
    except UnwritableError:
        raise
    except OSError as error:
        raise ResultsError(unwritten(error)) from None
    except ValueError, KeyError, TypeError:
        raise ResultsError(f"{path}: is no journal of a tuning; move it away, or choose another output") from None


def _open(path: Path) -> BaseStorage:
    with turn(path.parent):
        if path.exists():
            _repair(path)
        storage = JournalStorage(_Backend(path.absolute()))
        formats.stamp_folder("tuning", path.parent)
        return storage


class _Backend(JournalFileBackend):
    """A journal's file whose records survive a brief failure of writing. The writer holds the `turn`."""

    def __init__(self, path: Path) -> None:
        lock = JournalFileOpenLock(str(path))  # the default one is a symbolic link, which SMB lacks
        super().__init__(str(path), lock)
        self._path = path

    def append_logs(self, logs: list[dict[str, Any]]) -> None:
        """Append records exactly once, wherever an attempt fails."""
        size = retry_write(self._path.stat).st_size
        append = super().append_logs

        def append_anew() -> None:
            self._path.with_name(f"{JOURNAL}.lock").unlink(missing_ok=True)  # of a failed attempt, or a dead process
            if self._path.stat().st_size > size:
                os.truncate(self._path, size)
            try:
                append(logs)
            except RuntimeError as error:  # Optuna's word for a lock that it cannot remove
                raise error.__context__ or error from None

        retry_write(append_anew)


@contextmanager
def turn(folder: Path) -> Iterator[None]:
    """Wait until no other process writes the journal of a folder, and clear up after one that died while writing."""
    retry_write(partial(require_writable, folder))  # else the claim would lock nothing
    while not (claim := Claim(folder / f".{JOURNAL}.claim")).taken:
        time.sleep(POLL_S)
    try:
        if _torn(folder / JOURNAL):
            retry_write(partial(_repair, folder / JOURNAL))
        yield
    finally:
        claim.release()


def _torn(path: Path) -> bool:
    if not (path.is_file() and path.stat().st_size):
        return False
    with path.open("rb") as file:
        file.seek(-1, os.SEEK_END)
        return file.read() != b"\n"


def _repair(path: Path) -> None:
    """Move everything from the first incomplete record on to a file beside the journal; the runs of trials stay.

    Raises:
        ValueError: the file does not begin as a journal does; Optuna would write to any file.
    """
    with regular(path).open("r+b") as file:
        if not OPENING.startswith(file.read(len(OPENING))):
            raise ValueError
        file.seek(0)
        while _is_record(line := file.readline()):
            pass
        if line:
            sound = file.tell() - len(line)
            with path.with_name(f"{JOURNAL}.torn").open("ab") as rest:
                rest.write(line + file.read())
            file.truncate(sound)


def _is_record(line: bytes) -> bool:
    try:
        json.loads(line)
    except ValueError:
        return False
    return line.endswith(b"\n")

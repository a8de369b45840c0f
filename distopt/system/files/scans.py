"""Passes over whole files, such as hashing. Their results are cached until a file changes; long ones show progress."""

import hashlib
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from distopt.system.files.folders import SHARED, cache
from distopt.system.progress import ByteProgress

CACHE = "scans"
CHUNK = 1 << 18  # bytes, which stay in the processor's cache
LARGE = 1 << 26  # bytes of a pass from which on its results are cached on disk
REMEMBERED = 50_000  # results that a process keeps in memory
QUIET_S = 2.0  # before progress is shown

_results: dict[str, str] = {}


class Scan(NamedTuple):
    """A pass over one file."""

    path: Path
    name: str  # identifies `summarize` in the cache
    summarize: Callable[[Iterator[bytes]], str]  # all chunks but the last have `CHUNK` bytes
    offset: int = 0


def scan_files(scans: Sequence[Scan], activity: str) -> list[str]:
    """Return the result of each scan, from the cache if possible. Its progress begins with `activity`.

    Raises:
        OSError: a file cannot be read.
    """
    states = [scan.path.stat() for scan in scans]
    keys = [_make_key(scan, state) for scan, state in zip(scans, states, strict=True)]
    is_kept = sum(state.st_size for state in states) >= LARGE and not any(map(_is_in_shared_memory, states))
    results = [_results.get(key) or (_load_result(key) if is_kept else "") for key in keys]
    missing = [index for index, result in enumerate(results) if not result]
    total_bytes = sum(states[index].st_size for index in missing)
    with ByteProgress(f"{activity} (once)", total_bytes, QUIET_S) as progress:
        for index in missing:
            results[index] = scans[index].summarize(_read_chunks(scans[index], progress))
            if is_kept:
                _store_result(keys[index], results[index])
    if len(_results) > REMEMBERED:
        _results.clear()
    _results.update(zip(keys, results, strict=True))
    return results


def _read_chunks(scan: Scan, progress: ByteProgress) -> Iterator[bytes]:
    with scan.path.open("rb") as file:
        file.seek(scan.offset)
        while chunk := file.read(CHUNK):
            yield chunk
            progress.update(len(chunk))


def _is_in_shared_memory(state: os.stat_result) -> bool:
    """Return whether a file is one whose times stay the same when it is changed through a memory map."""
    return SHARED.is_dir() and state.st_dev == SHARED.stat().st_dev


def _make_key(scan: Scan, state: os.stat_result) -> str:
    """Return a key that changes with the file. A copy can preserve the modification time, but not the change time."""
    version = state.st_ino, state.st_size, state.st_mtime_ns, state.st_ctime_ns
    return _checksum(ascii((scan.name, scan.offset, os.path.realpath(scan.path), version)))


def _load_result(key: str) -> str:
    """Return a cached result; the empty string if it is missing or half written."""
    try:
        checksum, result = (cache(CACHE) / key).read_text().split(" ", 1)
    except OSError, RuntimeError, ValueError:
        return ""
    return result if checksum == _checksum(result) else ""


def _store_result(key: str, result: str) -> None:
    with suppress(OSError, RuntimeError):  # without a cache, the next command scans again
        cache(CACHE).mkdir(parents=True, exist_ok=True)
        (cache(CACHE) / key).write_text(f"{_checksum(result)} {result}")


def _checksum(text: str) -> str:
    return hashlib.blake2b(text.encode(), digest_size=16).hexdigest()

"""Evaluated samples that are costly to read: they are decoded once, and wait in a temporary file."""

import pickle
import tempfile
import weakref
from collections.abc import Iterator
from threading import Lock
from typing import Any

from distopt.datasets.dataset import Samples, length
from distopt.system.files.folders import count_free_bytes
from distopt.trees import Chunks, tree_bytes

CHUNK = 4 << 20  # bytes of samples that are evaluated together, at most
SHARE = 0.25  # of the free space for temporary files; larger samples are read again at each evaluation


class Spool:
    """Samples in chunks of at most `at_once`, of which one is in memory at a time."""

    def __init__(self, samples: Samples, at_once: int, least: int) -> None:
        """Large samples make smaller chunks, down to `least`."""
        size = tree_bytes(samples)
        self._chunks = Chunks(samples, min(at_once, max(least, CHUNK * length(samples) // size)))
        self._starts: list[int] = []
        self._lock = Lock()
        if size <= SHARE * (count_free_bytes(tempfile.gettempdir()) or 0):
            self._file = tempfile.TemporaryFile()  # noqa: SIM115 - it lives as long as this object
            weakref.finalize(self, self._file.close)
            for chunk in self._chunks:
                self._starts.append(self._file.tell())
                pickle.dump(chunk, self._file, pickle.HIGHEST_PROTOCOL)

    def __iter__(self) -> Iterator[Any]:
        return map(self._read, self._starts) if self._starts else iter(self._chunks)

    def _read(self, start: int) -> Any:
        with self._lock:
            self._file.seek(start)
            return pickle.load(self._file)

"""Centers that a server keeps until they are evaluated."""

import tempfile
from typing import IO, Any

import jax
import numpy as np

from distopt.rules import Params

SNAPSHOT_MEMORY = 2**30  # bytes kept in memory; later snapshots go to temporary files


class Snapshots:
    """Centers to be evaluated later, one after the other. A center is never written to: keeping one costs no copy."""

    def __init__(self) -> None:
        self._heads: list[dict[str, Any]] = []
        self._kept: list[Params | IO[bytes] | None] = []  # None: evaluated
        self._bytes = 0  # in memory
        self._first = 0  # that is kept

    def __len__(self) -> int:
        """Return the number of snapshots."""
        return len(self._heads)

    @property
    def updates(self) -> list[int]:
        """Return the updates of all snapshots."""
        return [head["update"] for head in self._heads]

    @property
    def last(self) -> int:
        """Return the update of the latest snapshot."""
        return self._heads[-1]["update"]

    def add(self, update: int, time_s: float, samples: int, center: Params) -> None:
        """Keep a center."""
        size = sum(leaf.nbytes for leaf in jax.tree.leaves(center))
        fits = self._bytes + size <= SNAPSHOT_MEMORY
        self._bytes += size if fits else 0
        self._kept.append(center if fits else self._write(center))
        self._heads.append({"update": update, "time_s": time_s, "samples": samples})

    def _write(self, center: Params) -> IO[bytes]:
        """Keep a center in a file without a name, which vanishes with this process, also if that is killed."""
        leaves, self._tree = jax.tree.flatten(center)
        file = tempfile.TemporaryFile()  # noqa: SIM115 - stays open as long as the snapshot is kept
        np.savez(file, *[np.asarray(leaf) for leaf in leaves])
        return file

    def get(self, index: int) -> tuple[dict[str, Any], Params]:
        """Return a snapshot with its arrays on the host, and forget those before it."""
        for i in range(self._first, index):
            if not hasattr(self._kept[i], "read"):
                self._bytes -= sum(leaf.nbytes for leaf in jax.tree.leaves(self._kept[i]))
            self._kept[i] = None
        self._first = max(self._first, index)
        return self._heads[index], self.peek(index)

    def peek(self, index: int) -> Params:
        """Return the center of a snapshot with its arrays on the host."""
        kept = self._kept[index]
        if kept is not None and hasattr(kept, "read"):
            kept.seek(0)
            with np.load(kept, allow_pickle=False) as arrays:
                leaves = [arrays[f"arr_{i}"] for i in range(len(arrays.files))]
            return jax.tree.unflatten(self._tree, leaves)
        return jax.tree.map(np.asarray, kept)

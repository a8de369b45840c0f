"""Snapshots that wait for their evaluation: at a server, or on the node of the worker that took them."""

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import jax
import numpy as np

from distopt.rules import Params
from distopt.system.files import scratch
from distopt.trees import tree_bytes

SNAPSHOT_MEMORY = 2**25  # bytes kept in memory; later snapshots go to temporary files


class Snapshots:
    """Centers to be evaluated later, one after the other. A center is never written to: a small one costs no copy."""

    def __init__(self) -> None:
        self._heads: list[dict[str, Any]] = []
        self._kept: list[Params | None] = []  # None: evaluated
        self._in_memory: dict[int, int] = {}  # bytes, by snapshot
        self._scratch = scratch.Scratch(in_memory=0)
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
        if sum(self._in_memory.values()) + (size := tree_bytes(center)) <= SNAPSHOT_MEMORY:
            self._in_memory[len(self)] = size
        else:
            with suppress(scratch.NoRoom):  # then it stays in memory, since it may be the last one
                center = jax.tree.map(lambda leaf: self._scratch.add(np.asarray(leaf)), center)
        self._kept.append(center)
        self._heads.append({"update": update, "time_s": time_s, "samples": samples})

    def get(self, index: int, evaluated: int) -> tuple[dict[str, Any], Params]:
        """Return a snapshot with its arrays on the host, and forget the first `evaluated` ones."""
        self.release()
        for i in range(self._first, evaluated):
            self._in_memory.pop(i, None)
            self._kept[i] = None
        self._first = max(self._first, evaluated)
        return self._heads[index], self.peek(index)

    def peek(self, index: int) -> Params:
        """Return the center of a snapshot with its arrays on the host."""
        return jax.tree.map(np.asarray, self._kept[index])

    def release(self) -> None:
        """Free the memory that reading the oldest and the latest snapshot has taken."""
        for leaf in jax.tree.leaves([self._kept[self._first : self._first + 1], self._kept[-1:]]):
            scratch.release(leaf)


class SnapshotOutbox:
    """A worker's snapshots, which stay off the network until training ends or a checkpoint needs them.

    Args:
        send: gives the server the snapshot of an update.
        sends_at_once: for a server on the same node, or a stop criterion that needs evaluations during training.
    """

    def __init__(self, send: Callable[[int, Params], None], *, sends_at_once: bool) -> None:
        self._send = send
        self._sends_at_once = sends_at_once
        self._held: deque[tuple[int, Params]] = deque()
        self._scratch = scratch.Scratch(in_memory=SNAPSHOT_MEMORY)

    def add(self, update: int, snapshot: Params) -> None:
        """Send a snapshot, or keep a copy of it."""
        on_host = jax.tree.map(np.asarray, snapshot)
        if self._sends_at_once:
            self._send(update, on_host)
        else:
            self._held.append((update, jax.tree.map(self._scratch.add, on_host)))

    def flush(self) -> None:
        """Send the snapshots that are held, the oldest first."""
        while self._held:
            update, snapshot = self._held.popleft()
            self._send(update, jax.tree.map(scratch.loaded, snapshot))

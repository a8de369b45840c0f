"""Which client each worker trains for in each round, and for how many steps: a function of (seed, round) alone.

With client sampling a run has a worker for each of the m clients of a round, not for each of its n clients. So
processes, threads and replicas grow with m. No JAX: cluster models read it.

Which clients are present and idle depends on time. Where that matters a simulation draws them itself, and `drawn` has
its choices.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import NamedTuple

import numpy as np

from distopt.settings import MOST

# Separates these random numbers from all others of the same seed.
STREAM = 3
BLOCK = 32  # rounds that are drawn together


class Cohorts(NamedTuple):
    """The clients of the rounds 0, 1, …: m of n, drawn uniformly without replacement, and ordered by number."""

    clients: int  # n
    size: int  # m
    seed: int
    windows: np.ndarray | None = None  # local steps of each client in a round, shape (n,); None: λ for all
    rounds: int = MOST  # that the budget is enough for, where clients have `windows`
    apart: bool = False  # worker k draws among the clients k, k + m, …, so that no two ever have the same one
    drawn: Callable[[int, int], int | None] | None = None  # worker, its window → the client that the commit order has

    def client(self, worker: int, number: int) -> int:
        """Return the client of a worker in a round."""
        if self.size == self.clients:
            return worker
        if self.drawn and (client := self.drawn(worker, number)) is not None:
            return client
        return int(self.list_clients(number)[worker])

    def list_clients(self, number: int) -> np.ndarray:
        """Return the clients that are planned for a round."""
        block, row = divmod(number, BLOCK)
        return self.block(block)[row]

    def block(self, block: int) -> np.ndarray:
        """Return the clients of `BLOCK` consecutive rounds, int32 of shape (`BLOCK`, m)."""
        if self.size == self.clients:
            return np.broadcast_to(np.arange(self.size, dtype=np.int32), (BLOCK, self.size))
        return _drawn(self.clients, self.size, self.seed, block, self.apart)


@lru_cache(maxsize=256)
def _drawn(clients: int, size: int, seed: int, block: int, apart: bool) -> np.ndarray:
    rng = np.random.default_rng([STREAM, seed, block])
    if apart:
        workers = np.arange(size)
        return (workers + size * rng.integers(-((workers - clients) // size), size=(BLOCK, size))).astype(np.int32)
    return np.sort([rng.choice(clients, size, replace=False, shuffle=False) for _ in range(BLOCK)]).astype(np.int32)

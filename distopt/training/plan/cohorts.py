"""Which client each worker trains for in each round, and for how many steps: a function of (seed, round) alone.

With client sampling a run has a worker for each of the m clients of a round, not for each of its n clients. So
processes, threads and replicas grow with m. No JAX: cluster models read it.
"""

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

    def client(self, worker: int, number: int) -> int:
        """Return the client of a worker in a round."""
        if self.size == self.clients:
            return worker
        block, row = divmod(number, BLOCK)
        return int(self.block(block)[row, worker])

    def block(self, block: int) -> np.ndarray:
        """Return the clients of `BLOCK` consecutive rounds, int32 of shape (`BLOCK`, m)."""
        if self.size == self.clients:
            return np.broadcast_to(np.arange(self.size, dtype=np.int32), (BLOCK, self.size))
        return _drawn(self.clients, self.size, self.seed, block)


@lru_cache(maxsize=256)
def _drawn(clients: int, size: int, seed: int, block: int) -> np.ndarray:
    rng = np.random.default_rng([STREAM, seed, block])
    return np.sort([rng.choice(clients, size, replace=False, shuffle=False) for _ in range(BLOCK)]).astype(np.int32)

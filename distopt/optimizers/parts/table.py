"""A table at the server with one row per worker: what it sent last."""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.parts.server import weighted_sum
from distopt.rules import Commits, Message, Params

LASTING = "its last update moves the center for ever"
UNLESS = ", unless optimizer.forget_after is set"


class Table(NamedTuple):
    """The rows; one without a commit, or whose last is too old, counts as zero. Memory: n copies of the parameters."""

    rows: Params  # every leaf has a leading axis n
    seen: jax.Array  # the update of each worker's last commit, 0: none yet; int32, shape (n,)
    updates: jax.Array  # so far; int32, shape ()

    @classmethod
    def empty(cls, center: Params, workers: int) -> "Table":
        """Return a table of zeros."""
        rows = jax.tree.map(lambda c: jnp.zeros((workers, *c.shape), c.dtype), center)
        return cls(rows, jnp.zeros(workers, jnp.int32), jnp.zeros((), jnp.int32))

    def put(self, commits: Commits) -> "Table":
        """Replace the rows of the committers by their messages; `NOBODY` has none. Counts as one update."""
        updates = self.updates + 1
        rows = jax.tree.map(lambda r, m: r.at[commits.worker].set(m, mode="drop"), self.rows, commits.message)
        return Table(rows, self.seen.at[commits.worker].set(updates, mode="drop"), updates)

    def counts(self, forget_after: int | None) -> jax.Array:
        """Return whether each worker's row is there and not more than `forget_after` updates old; shape (n,)."""
        there = self.seen > 0
        return there if forget_after is None else there & (self.updates - self.seen <= forget_after)

    def mean(self, forget_after: int | None = None) -> Params:
        """Return (1/n) Σ of the rows that count."""
        return weighted_sum(self.counts(forget_after) / len(self.seen), self.rows)

    def of(self, commits: Commits) -> Message:
        """Return the rows of the committers, zeros for `NOBODY`; every leaf has a leading axis q."""
        return jax.tree.map(lambda r: r.at[commits.worker].get(mode="fill", fill_value=0), self.rows)

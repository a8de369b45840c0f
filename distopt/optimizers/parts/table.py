"""A table at the server with one row per worker: what it sent last."""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.parts.server import weighted_sum
from distopt.optimizers.parts.worker import zeros
from distopt.rules import Commits, Message, Params
from distopt.trees import InPlace

LASTING = "its last update moves the center for ever"
UNLESS = ", unless optimizer.forget_after is set"


class Tally(NamedTuple):
    """The running mean of a table. One that is all zeros suits any table, and the next update completes it."""

    mean: Params  # (1/n) Σ of the rows that it has
    has_row: jax.Array  # bool, shape (n,)


class Table(NamedTuple):
    """The rows; one without a commit, or whose last is too old, counts as zero. Memory: n copies of the parameters."""

    rows: InPlace  # every leaf has a leading axis n
    tally: Tally
    seen: jax.Array  # the update of each worker's last commit, 0: none yet; int32, shape (n,)
    updates: jax.Array  # so far; int32, shape ()

    @classmethod
    def empty(cls, center: Params, workers: int) -> "Table":
        """Return a table of zeros."""
        rows = jax.tree.map(lambda c: jnp.zeros((workers, *c.shape), c.dtype), center)
        tally = Tally(zeros(center), jnp.zeros(workers, bool))
        return cls(InPlace(rows), tally, jnp.zeros(workers, jnp.int32), jnp.zeros((), jnp.int32))

    @property
    def mean(self) -> Params:
        """(1/n) Σ of the rows that counted at the last update."""
        return self.tally.mean

    def put(self, commits: Commits, forget_after: int | None = None) -> tuple["Table", Message]:
        """Replace the rows of the committers by their messages, as one update; `NOBODY` has none.

        The mean follows the rows that change or expire. Every n-th update adds it up afresh, which costs one more row
        per update, and keeps rounding errors from accumulating.

        Args:
            commits: of q workers.
            forget_after: updates after which a row counts no more; None: never.

        Returns:
            The table, and the rows that were replaced, with a leading axis q.
        """
        workers, updates = len(self.seen), self.updates + 1
        replaced, rows = _exchange_rows(self.rows.rows, commits)
        seen = self.seen.at[commits.worker].set(updates, mode="drop")
        tally = _follow_commits(self.tally, commits, replaced)

        starts_afresh = updates % workers == 0
        tally = jax.tree.map(lambda leaf: jnp.where(starts_afresh, jnp.zeros_like(leaf), leaf), tally)
        counts = seen > 0
        if forget_after is not None:
            counts &= updates - seen <= forget_after
        return Table(InPlace(rows), _complete_tally(tally, rows, counts), seen, updates), replaced


def _exchange_rows(rows: Params, commits: Commits) -> tuple[Message, Params]:
    """Return the rows of the committers, zeros for `NOBODY`, and all rows with the messages in their place."""
    replaced = jax.tree.map(lambda r: r.at[commits.worker].get(mode="fill", fill_value=0), rows)
    return replaced, jax.tree.map(lambda r, m: r.at[commits.worker].set(m, mode="drop"), rows, commits.message)


def _follow_commits(tally: Tally, commits: Commits, replaced: Message) -> Tally:
    """Return a tally that has the messages in place of the rows that they replace."""
    workers = len(tally.has_row)
    had_row = tally.has_row.at[commits.worker].get(mode="fill", fill_value=False)

    def subtract_row(message: jax.Array, row: jax.Array) -> jax.Array:
        return message - jnp.where(had_row.reshape(-1, *[1] * (row.ndim - 1)), row, 0)

    changes = jax.tree.map(subtract_row, commits.message, replaced)
    weights = jnp.where(commits.worker < workers, 1 / workers, 0)
    mean = jax.tree.map(jnp.add, tally.mean, weighted_sum(weights, changes))
    return Tally(mean, tally.has_row.at[commits.worker].set(True, mode="drop"))


def _complete_tally(tally: Tally, rows: Params, counts: jax.Array) -> Tally:
    """Return a tally of the rows that count. It reads only those that it must add or take out, also under `vmap`."""

    def correct_row(tally: Tally) -> Tally:
        worker = jnp.argmax(tally.has_row != counts)
        weight = jnp.where(counts[worker], 1, -1) / len(counts)
        mean = jax.tree.map(lambda m, r: m + weight.astype(m.dtype) * r[worker], tally.mean, rows)
        return Tally(mean, tally.has_row.at[worker].set(counts[worker]))

    return jax.lax.while_loop(lambda tally: jnp.any(tally.has_row != counts), correct_row, tally)

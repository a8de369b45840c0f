"""Ringleader ASGD: asynchronous steps that wait until every worker has contributed a gradient.

    collecting:   Gᵏ gathers all of worker k's gradients of this round,
                  until every worker has at least one
    moving:       θ̃ ← θ̃ + U(θ̃, (1/n) Σⱼ mean Gʲ)
                  once when the last worker has committed, and then once at each
                  other worker's next commit, whose gradient first joins Gᵏ;
                  a worker's further gradients wait for the next round
    always:       θᵏ ← θ̃ at once

A round makes n moves, and every move weighs all workers alike, however often they commit: where gradients are exact,
the only point that does not move is the minimum of Σ fᵏ. A gradient in the table is at most 2 n − 2 moves old (`iag`
has no such bound), and what fast workers compute meanwhile is not lost but lowers the noise.

`update` counts every commit, also one that only gathers and moves nothing; so do the column `staleness` and
`stop.updates`. The column `delay` is the moves between a worker's pull and its commit. The server keeps a table of n
copies of the parameters. A worker that is lost, or whose own budget has ended, would be waited for in vain: nothing
moves any more, until `forget_after`.

Family: asynchronous on non-IID data.
Use: Non-IID data on workers of such different speeds that the gradients of `iag` would grow too old.
Source: A. Maranjyan, P. Richtárik, "Ringleader ASGD: The First Asynchronous SGD with Optimal Time Complexity under Data
Heterogeneity", 2025 (arXiv:2509.22860). The method follows descriptions of the paper and public code of experiments,
and was not compared with the paper's text.
Differences: those descriptions give a worker a new center once per round; here, as in that code, it goes on from the
present one at every commit, under the same bound of the delay. The inner optimizer (`local=`) runs at the server. What
is gathered when training ends is not applied.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp
import optax

from distopt.declarations import is_elementwise
from distopt.optimizers.parts import GRADIENT, zeros
from distopt.optimizers.parts.table import UNLESS
from distopt.rules import Commits, DistributedOptimizer, Params, ServerRule, State, Update
from distopt.settings import require_whole
from distopt.trees import InPlace, either


class Gathered(NamedTuple):
    """The gradients of a round. Its running mean starts at zero, so no rounding error outlives the round."""

    mean: Params  # (1/n) Σ of the workers' means; a worker without gradients counts as zero
    number: jax.Array  # how many of each worker; int32, shape (n,)

    @classmethod
    def nothing(cls, center: Params, workers: int) -> "Gathered":
        """Return those of a round that begins."""
        return cls(zeros(center), jnp.zeros(workers, jnp.int32))

    def add(self, worker: jax.Array, change: Params) -> "Gathered":
        """Count one more gradient of a worker, which changes that worker's mean by so much."""
        mean = jax.tree.map(lambda m, c: m + c / len(self.number), self.mean, change)
        return Gathered(mean, self.number.at[worker].add(1))


class Round(NamedTuple):
    """State of the server, besides that of the inner optimizer."""

    totals: InPlace  # Σ of each worker's gradients for the last round that has any; every leaf has a leading axis n
    now: Gathered  # what this round's moves take
    later: Gathered  # for the next round
    due: jax.Array  # workers whose move of this round is to come; none while it collects; bool, shape (n,)
    updates: jax.Array  # so far; int32, shape ()
    moves: jax.Array  # so far; int32, shape ()
    seen: jax.Array  # the update of each worker's last commit; int32, shape (n,)
    pulled: jax.Array  # the moves when each worker pulled last; int32, shape (n,)


def ringleader(*, local: optax.GradientTransformation, forget_after: int | None) -> DistributedOptimizer:
    """Build Ringleader ASGD.

    Args:
        local: the configured inner optimizer, here applied by the server.
        forget_after: A ≥ 1, updates after which a worker that commits no more is not waited for; None: never. If it is
            less than the updates between two commits of the slowest worker, this one counts less.
    """
    require_whole("forget_after", forget_after, optional=True)

    def init(center: Params, workers: int) -> State:
        totals = InPlace(jax.tree.map(lambda c: jnp.zeros((workers, *c.shape), c.dtype), center))
        nothing = Gathered.nothing(center, workers)
        zero, never = jnp.zeros((), jnp.int32), jnp.zeros(workers, jnp.int32)
        return local.init(center), Round(totals, nothing, nothing, jnp.zeros(workers, bool), zero, zero, never, never)

    def update(commits: Commits, state: State, center: Params) -> Update:
        optimizer, before = state
        worker, gradient = commits.worker[0], jax.tree.map(lambda g: g[0], commits.message)
        updates, others = before.updates + 1, jnp.arange(len(before.due)) != worker
        seen = before.seen.at[worker].set(updates)
        awaited = jnp.ones(len(seen), bool) if forget_after is None else updates - seen <= forget_after

        collecting = ~jnp.any(before.due)
        here = collecting | before.due[worker]
        earlier = jnp.where(here, before.now.number[worker], before.later.number[worker])
        totals, change = _gather_gradient(before.totals.rows, worker, gradient, earlier)
        now = either(here, before.now.add(worker, change), before.now)
        later = either(here, before.later, before.later.add(worker, change))
        full = jnp.all((now.number > 0) | ~awaited)
        moves = jnp.where(collecting, full, here)
        due = jnp.where(collecting, full, before.due) & others & awaited
        over = (~collecting | full) & ~jnp.any(due)

        step, after = local.update(now.mean, optimizer, center)
        center, optimizer = either(moves, (optax.apply_updates(center, step), after), (center, optimizer))
        now, later = either(over, (later, Gathered.nothing(center, len(seen))), (now, later))
        made = before.moves + moves
        state = Round(InPlace(totals), now, later, due, updates, made, seen, before.pulled.at[worker].set(made))
        # Who came back after a failure has pulled since its last commit.
        delay = jnp.minimum(before.moves - before.pulled[commits.worker], commits.staleness).astype(jnp.float32)
        return Update(center, (optimizer, state), metrics={"delay": delay})

    return DistributedOptimizer(
        GRADIENT,
        ServerRule(init, update).declare(mean_only=False, elementwise=is_elementwise(local)),
        after_loss=None if forget_after else f"the center waits for it and stops moving{UNLESS}",
    ).declare_per_client(True)


def _gather_gradient(totals: Params, worker: jax.Array, gradient: Params, earlier: jax.Array) -> tuple[Params, Params]:
    """Add a gradient to a worker's `earlier` ones of the same round; return the totals, and the change of its mean."""

    def add(rows: jax.Array, g: jax.Array) -> jax.Array:
        return rows.at[worker].set(jnp.where(earlier > 0, rows[worker] + g, g), mode="drop")

    def find_change(rows: jax.Array, g: jax.Array) -> jax.Array:
        new_mean = rows[worker] / (earlier + 1)
        return jnp.where(earlier > 0, (g - new_mean) / jnp.maximum(earlier, 1), g)

    totals = jax.tree.map(add, totals, gradient)
    # From the new totals alone: XLA copies a whole array that is read beside a write to it.
    return totals, jax.tree.map(find_change, totals, gradient)

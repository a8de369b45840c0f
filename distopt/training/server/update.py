"""An update as a pure function of commits, state and center, and as a compiled program."""

from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.parts import probes
from distopt.rules import NOBODY, Commits, DistributedOptimizer, Links, Meetings, Message, Params, State, Update
from distopt.training.pipeline import numbers
from distopt.training.pipeline.assembly import Source
from distopt.training.pipeline.factories import anew
from distopt.training.pipeline.stages import build_rules
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import program
from distopt.trees import either, norms, repeated


class Folded(NamedTuple):
    """An update and the size of its commits."""

    update: Update
    norm: jax.Array  # ‖message‖₂ of each commit, shape (q,)


def fold(optimizer: DistributedOptimizer, center: Params, state: State, commits: Commits) -> Folded:
    """Apply one update; pure.

    Args:
        optimizer: the rules.
        center: θ̃.
        state: of the server rule.
        commits: of the q committers, ordered by worker; `pulled=None` if all of them pulled the current center.
    """
    q = commits.worker.shape[0]
    if commits.pulled is None:
        commits = commits._replace(pulled=repeated(center, q))
    update = optimizer.server.update(commits, state, center)
    if optimizer.worker.conserves:
        update = update._replace(metrics={**update.metrics, **probes.of_center(update.center)})
    return Folded(update, norms(commits.message) if update.norm is None else update.norm)


def idle(
    optimizer: DistributedOptimizer, center: Params, state: State, message: Message, updates: Any, quorum: int
) -> tuple[Params, State]:
    """Return center and state after updates whose commits are all zero, which the rule counts; pure.

    Args:
        optimizer: the rules.
        center: θ̃.
        state: of the server rule.
        message: the shapes of one commit.
        updates: how many; int32, shape ().
        quorum: commits of each update.
    """
    zeros = jax.tree.map(lambda m: jnp.zeros((quorum, *m.shape), m.dtype), message)
    nobody = jnp.full(quorum, NOBODY, jnp.int32)
    none = jnp.zeros(quorum, jnp.int32)

    def one(_: Any, before: tuple[Params, State]) -> tuple[Params, State]:
        center, state = before
        pulled = repeated(center, quorum)
        commits = Commits(nobody, none, zeros, pulled, jnp.ones(quorum, jnp.int32))  # λ = 1: rules may divide by it
        update = optimizer.server.update(commits, state, center)
        return update.center, update.state

    return jax.lax.fori_loop(0, updates, one, (center, state))


def finish(
    optimizer: DistributedOptimizer, center: Params, state: State, message: Message, updates: Any, quorum: int
) -> tuple[Params, State]:
    """Return center and state after the `idle` updates that complete the last period of a run; pure."""
    if flush := getattr(optimizer.server.update, "flush", None):  # see `distopt.compat.rules`
        return flush(state, center), state
    return idle(optimizer, center, state, message, updates, quorum)


def distances(center: Params, pulled: Params | None, q: int) -> jax.Array:
    """Return ‖θ̃ − pulled‖₂ of q commits, shape (q,); `pulled` has a leading axis q, None means `center` itself."""
    return jnp.zeros(q) if pulled is None else norms(jax.tree.map(jnp.subtract, center, pulled))


@jax.jit
def distance_program(center: Params, pulled: list[Params]) -> jax.Array:
    """Return `distances` of pulled centers given as a list, one entry per committer."""
    return distances(center, _stack(pulled), len(pulled))


def fold_lists(optimizer: DistributedOptimizer) -> Callable[..., Folded]:
    """Return `fold` with messages, pulled centers and replies as lists, one entry per committer; pure."""

    def stack_and_fold(
        center: Params,
        state: State,
        messages: list[Message],
        worker: jax.Array,
        staleness: jax.Array,
        steps: jax.Array,
        pulled: list[Params] | None,
        links: Links | None = None,
    ) -> Folded:
        seen = None if pulled is None else _stack(pulled)
        commits = Commits(worker, staleness, _stack(messages), seen, steps, links)
        folded = fold(optimizer, center, state, commits)
        if _needs_fallback(optimizer):
            finite = [jnp.isfinite(leaf).all() for leaf in jax.tree.leaves(folded.update.center)]
            sound = jnp.isfinite(folded.norm).all() & jnp.array(finite).all()
            before = either(sound, folded.update.state, state)
            folded = folded._replace(update=folded.update._replace(state=before))
        each = folded.update.replies
        if each is None:
            return folded
        replies = [jax.tree.map(lambda leaf, i=i: leaf[i], each) for i in range(len(messages))]
        return folded._replace(update=folded.update._replace(replies=replies))

    return stack_and_fold


def _needs_fallback(optimizer: DistributedOptimizer) -> bool:
    """Return whether an update that is not finite must leave the former state, because a run keeps part of it.

    A meeting sees to that itself, for its two rows: to choose between two whole states would copy those of all workers.
    """
    if isinstance(optimizer.peers, Meetings) and optimizer.carried is None and optimizer.average is None:
        return False
    return optimizer.keeps_more


def compile_fold(optimizer: DistributedOptimizer) -> Callable[..., Folded]:
    """Return `fold_lists` as a program; it changes the state in place."""
    return in_place(jax.jit(state_first(fold_lists(optimizer)), donate_argnums=1))


def compile_fold_of(source: Source) -> Callable[..., Folded]:
    """Return the same of the rules of a configuration, as a program that takes its numbers as arguments."""
    names, values = numbers.of(source)

    def function(values: jax.Array, *arguments: Any) -> Folded:
        _, rules, _ = build_rules(source.with_numbers(names, values), anew)
        return fold_lists(rules)(*arguments)

    return in_place(partial(jax.jit(state_first(function), donate_argnums=2), values))


def state_first(function: Callable[..., Folded]) -> Callable[..., tuple[State, Folded]]:
    """Return a fold whose first result is the state, to be compiled for `in_place`.

    JAX gives donated buffers to the first results of their shapes. The center would get the state's, and XLA would copy
    the state out of its way.
    """

    def reordered(*arguments: Any) -> tuple[State, Folded]:
        folded = function(*arguments)
        return folded.update.state, folded._replace(update=folded.update._replace(state=None))

    return reordered


def in_place(program: Callable[..., tuple[State, Folded]]) -> Callable[..., Folded]:
    """Return the fold of which a program is the compiled `state_first`."""

    def folding(*arguments: Any) -> Folded:
        state, folded = program(*arguments)
        return Folded(folded.update._replace(state=state), folded.norm)

    return folding


def _stack(trees: list[Any]) -> Any:
    """Stack the leaves of pytrees along a new leading axis."""
    return jax.tree.map(lambda *leaves: jnp.stack(leaves), *trees)


def fold_program(experiment: Experiment) -> Callable[..., Folded]:
    """Return `fold_lists` of an experiment, compiled; it changes the state in place."""
    return in_place(program(experiment, "fold", lambda it: state_first(fold_lists(it.method.optimizer)), donate=1))

"""Running statistics of a model, such as those of batch normalisation, beside the commits of any optimizer.

They do not pass through a rule: momentum or a sum of differences would make variances negative. The server keeps those
of every worker's last commit. Replies do not carry them, and each worker goes on with its own.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.rules import Carried, Commits, DistributedOptimizer, Message, Params, State, Statistic, Update, Window
from distopt.trees import mark_infinite, norms


class Sent(NamedTuple):
    """A commit with statistics."""

    rule: Message
    statistics: dict[str, jax.Array]
    given: jax.Array  # False in updates without commits, whose messages are zero; bool, shape ()


class Held(NamedTuple):
    """State of a server that keeps statistics."""

    rule: State
    latest: dict[str, jax.Array]  # of every worker's last commit, with a leading axis n
    heard: jax.Array  # whether a worker has sent any; bool, shape (n,)
    share: jax.Array | None = None  # the weight of each, once it is heard; float32, shape (n,); None: all are equal
    following: jax.Array | None = None  # the row of the next commit, if rows are those of the latest commits; int32


def hold_initial(statistics: tuple[Statistic, ...], rows: int) -> Held:
    """Return the statistics of so many workers before any commit, without the state of a rule."""
    latest = {one.name: jnp.broadcast_to(one.array, (rows, *one.shape)) for one in statistics}
    return Held((), latest, jnp.zeros(rows, bool))


def cast_mean(mean: jax.Array, dtype: jnp.dtype) -> jax.Array:
    """Return a mean in the type of its statistic. That of counts, such as numbers of batches, is rounded."""
    return (mean if jnp.issubdtype(dtype, jnp.floating) else jnp.round(mean)).astype(dtype)


def _clear_masks(sent: dict[str, jax.Array], initial: tuple[Statistic, ...]) -> dict[str, jax.Array]:
    """Return statistics with zeros for the infinities that they have had from the start."""
    masks = {one.name: one.array for one in initial if mark_infinite(one.array).any()}
    return sent | {name: jnp.where(sent[name] == mask, 0, sent[name]) for name, mask in masks.items()}


def carrying(
    optimizer: DistributedOptimizer,
    statistics: tuple[Statistic, ...],
    each: bool,
    weighted: bool = False,
    recent: int | None = None,
    shares: tuple[float, ...] = (),
) -> DistributedOptimizer:
    """Return the optimizer whose commits carry the statistics of the worker's model, at one byte more.

    What is evaluated is given the mean over the workers, or with `each` the statistics of each, where a worker without
    a commit counts with the mean of the others'. Before all commits that is the initial value. A commit whose
    statistics are not finite is not finite. A `weighted` mean has the weights of the commits, `Commits.share`, or
    else the fixed `shares`. With `recent`, the mean is over so many latest commits, whoever has made them: the last
    commit of a sampled client may be of parameters that are long gone.
    """
    worker, server = optimizer.worker, optimizer.server

    def commit(window: Window, state: State) -> tuple[Message, State]:
        message, state = worker.commit(window, state)
        return Sent(message, dict(window.statistics or {}), jnp.ones((), bool)), state

    def init(params: Params, workers: int) -> State:
        held = hold_initial(statistics, recent or workers)._replace(rule=server.init(params, workers))
        if weighted:
            held = held._replace(share=jnp.array(shares) if shares else jnp.ones(len(held.heard)))
        return held._replace(following=jnp.zeros((), jnp.int32)) if recent else held

    def update(commits: Commits, state: State, center: Params) -> Update:
        sent = commits.message
        inner = server.update(commits._replace(message=sent.rule), state.rule, center)
        norm = norms(sent.rule) if inner.norm is None else inner.norm
        norm = jnp.where(jnp.isfinite(norms(_clear_masks(sent.statistics, statistics))), norm, jnp.nan)
        counts = sent.given & jnp.isfinite(norm)
        row, following = commits.worker, None
        if recent:
            row = (state.following + jnp.cumsum(counts) - 1) % recent
            following = (state.following + jnp.sum(counts)) % recent
        row = jnp.where(counts, row, len(state.heard))  # beyond the end `at` drops the write
        latest = {name: held.at[row].set(sent.statistics[name], mode="drop") for name, held in state.latest.items()}
        held = Held(inner.state, latest, state.heard.at[row].set(True, mode="drop"), state.share, following)
        if weighted and commits.share is not None:
            held = held._replace(share=state.share.at[row].set(commits.share, mode="drop"))
        return inner._replace(state=held, norm=norm)

    @jax.jit
    def of(state: Held) -> dict[str, jax.Array]:
        counts = state.heard | ~jnp.any(state.heard)

        def whole(latest: jax.Array) -> jax.Array:
            weight, known = (a.reshape(-1, *[1] * (latest.ndim - 1)) for a in (counts, state.heard))
            if state.share is None:
                mean = jnp.sum(jnp.where(weight, latest, 0), axis=0) / jnp.sum(counts)
            else:
                mean = jnp.average(jnp.where(weight, latest, 0), axis=0, weights=counts * state.share)
            mean = cast_mean(mean, latest.dtype)
            if jnp.issubdtype(latest.dtype, jnp.integer):  # a constant may have more bits than a float32
                mean = jnp.where(jnp.all(latest == latest[0], axis=0), latest[0], mean)
            return jnp.where(known, latest, mean) if each else mean

        return {name: whole(latest) for name, latest in state.latest.items()}

    stale = optimizer.after_loss or "evaluations keep its last batch statistics, unless model.statistics=recompute"
    rules = optimizer.wrapped(server._replace(init=init, update=update), worker=worker._replace(commit=commit))
    return rules._replace(carried=Carried(statistics, of, each), after_loss=optimizer.after_loss if recent else stale)

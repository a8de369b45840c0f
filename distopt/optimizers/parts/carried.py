"""Running statistics of a model, such as those of batch normalisation, beside the commits of any optimizer.

They do not pass through a rule: momentum or a sum of differences would make variances negative. The server keeps those
of every worker's last commit. Replies do not carry them, and each worker goes on with its own.
"""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.rules import Carried, Commits, DistributedOptimizer, Message, Params, State, Statistic, Update, Window
from distopt.trees import norms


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


def carrying(
    optimizer: DistributedOptimizer, statistics: tuple[Statistic, ...], each: bool, weighted: bool = False
) -> DistributedOptimizer:
    """Return the optimizer whose commits carry the statistics of the worker's model, at one byte more.

    What is evaluated is given the mean over the workers, or with `each` the statistics of each, where a worker without
    a commit counts with the mean of the others'. Before all commits that is the initial value. A commit whose
    statistics are not finite is not finite. A `weighted` mean has the weights of the commits, `Commits.share`.
    """
    worker, server = optimizer.worker, optimizer.server

    def commit(window: Window, state: State) -> tuple[Message, State]:
        message, state = worker.commit(window, state)
        return Sent(message, dict(window.statistics or {}), jnp.ones((), bool)), state

    def init(params: Params, workers: int) -> State:
        latest = {one.name: jnp.broadcast_to(one.array, (workers, *one.shape)) for one in statistics}
        return Held(
            server.init(params, workers), latest, jnp.zeros(workers, bool), jnp.ones(workers) if weighted else None
        )

    def update(commits: Commits, state: State, center: Params) -> Update:
        sent = commits.message
        inner = server.update(commits._replace(message=sent.rule), state.rule, center)
        norm = norms(sent.rule) if inner.norm is None else inner.norm
        norm = jnp.where(jnp.isfinite(norms(sent.statistics)), norm, jnp.nan)
        # Beyond the end `at` drops the write.
        row = jnp.where(sent.given & jnp.isfinite(norm), commits.worker, len(state.heard))
        latest = {name: held.at[row].set(sent.statistics[name], mode="drop") for name, held in state.latest.items()}
        held = Held(inner.state, latest, state.heard.at[row].set(True, mode="drop"), state.share)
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
                mean = jnp.average(latest, axis=0, weights=counts * state.share)
            if not jnp.issubdtype(latest.dtype, jnp.floating):
                mean = jnp.round(mean)  # a number of batches
            mean = mean.astype(latest.dtype)
            return jnp.where(known, latest, mean) if each else mean

        return {name: whole(latest) for name, latest in state.latest.items()}

    stale = optimizer.after_loss or "evaluations keep its last batch statistics, unless model.statistics=recompute"
    rules = optimizer.wrapped(server._replace(init=init, update=update), worker=worker._replace(commit=commit))
    return rules._replace(carried=Carried(statistics, of, each), after_loss=stale)

"""Compressed replies: the server sends what has changed since a worker's last reply, as both sides know what that was.

    send s = C(θ̃ − wᵏ),   wᵏ ← wᵏ + C⁻¹(s) on both sides,      the worker goes on from wᵏ as if it were θ̃

What a reply leaves out stays in θ̃ − wᵏ and is part of the next one, so no further memory is needed. θ̃ itself stays
exact, and is what is evaluated. Each side adds up by itself, so the two wᵏ agree to rounding. The server keeps wᵏ for
every worker: n copies of the parameters.

Source: the downward half of I. Fatkhullin et al., "EF21 with Bells & Whistles", 2021 (arXiv:2110.03294), algorithm
EF21-BC.
Differences: there all workers have the same w. A worker that starts over has the exact center, and says so in one byte.
"""

from typing import Any, NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.compression.rules import Compressor
from distopt.rules import Commits, DistributedOptimizer, Message, Params, Reply, ServerRule, State, Update, Window
from distopt.trees import InPlace, norms, repeated


class Told(NamedTuple):
    """A commit."""

    rule: Message
    first: jax.Array  # whether the worker has the center that it pulled; bool, shape ()
    key: Any  # for the server's random numbers; () if it needs none


class Listener(NamedTuple):
    """State of a worker."""

    rule: State
    known: Params  # w
    first: jax.Array


class Speaker(NamedTuple):
    """State of the server."""

    rule: State
    known: InPlace  # w of each worker, with a leading axis n


def with_replies(optimizer: DistributedOptimizer, method: Compressor) -> DistributedOptimizer:
    """Return the optimizer whose replies travel encoded.

    Args:
        optimizer: any that answers each commit with parameters.
        method: C.

    Raises:
        ValueError: replies that are no parameters, or that do not follow each commit.
    """
    worker, server = optimizer.worker, optimizer.server
    if optimizer.peers:
        raise ValueError("it is decentralized, and no server replies; set compression=none")
    if optimizer.above:
        raise ValueError("regional servers also reply after a global exchange; compress commits alone")
    if optimizer.result and optimizer.result.members:
        raise ValueError("its workers get no replies; set compression=none")
    if worker.sends in ("elastic", "difference", "encoded elastic"):
        raise ValueError("its replies are differences already, which compression=int8 and the others encode")
    if worker.sends in (None, "several", "periodic", "sums"):
        raise ValueError("its replies may hold more than parameters, or parts of them; set compression=none")
    if worker.pull or optimizer.synchrony.fetch > 1 or not optimizer.synchrony.direct:
        raise ValueError("its workers also pull the center without a reply to their commit, or get none")

    def init(params: Params) -> Listener:
        return Listener(worker.init(params), params, jnp.ones((), bool))

    def rejoin(center: Params, state: Listener) -> Listener:
        return Listener(worker.rejoin(center, state.rule), center, jnp.ones((), bool))

    def commit(window: Window, state: Listener) -> tuple[Message, Listener]:
        message, rule = worker.commit(window, state.rule)
        told = Told(message, state.first, jax.random.key_data(window.key) if method.random else ())
        return told, state._replace(rule=rule, first=jnp.zeros((), bool))

    def adopt(reply: Reply, window: Window, state: Listener) -> tuple[Params, Listener]:
        known = jax.tree.map(jnp.add, state.known, method.decode(reply, state.known))
        params, rule = worker.adopt(known, window, state.rule)
        return params, Listener(rule, known, state.first)

    def begin(center: Params, workers: int) -> Speaker:
        return Speaker(server.init(center, workers), InPlace(repeated(center, workers)))

    def encode(difference: Params, key: Any) -> Any:
        key = jax.random.wrap_key_data(key) if method.random else jax.random.key(0)
        return method.encode(difference, method.init(difference, key), key)[0]

    def update(commits: Commits, state: Speaker, center: Params) -> Update:
        message, first, keys = commits.message

        def had(table: jax.Array, pulled: jax.Array) -> jax.Array:
            known = table.at[commits.worker].get(mode="clip")
            return jnp.where(first.reshape(-1, *[1] * (known.ndim - 1)), pulled, known)

        before = jax.tree.map(had, state.known.rows, commits.pulled)
        inner = server.update(commits._replace(message=message, pulled=before), state.rule, center)
        if inner.replies is not None:  # then w stands for a reply, and not for the center that was pulled
            inner = server.update(commits._replace(message=message), state.rule, center)
        replies = inner.center if inner.replies is None else inner.replies  # the center broadcasts
        codes = jax.vmap(encode)(jax.tree.map(jnp.subtract, replies, before), keys)
        known = jax.tree.map(jnp.add, before, jax.vmap(lambda code: method.decode(code, center))(codes))
        table = jax.tree.map(lambda t, w: t.at[commits.worker].set(w, mode="drop"), state.known.rows, known)
        norm = norms(message) if inner.norm is None else inner.norm
        return inner._replace(state=Speaker(inner.state, InPlace(table)), replies=codes, norm=norm)

    inside = worker.steps.within(lambda state: state.rule)
    listener = worker._replace(commit=commit, adopt=adopt, init=init, rejoin=rejoin, steps=inside, sends="encoded")
    return optimizer.wrapped(ServerRule(begin, update), worker=listener)

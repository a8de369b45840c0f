"""The clock of samples, around the rules of any optimizer."""

from typing import NamedTuple

import jax
import jax.numpy as jnp

from distopt.rules import (
    NOBODY,
    Commits,
    DistributedOptimizer,
    Message,
    Params,
    Reply,
    State,
    Update,
    Window,
)
from distopt.trees import repeated


class Counted(NamedTuple):
    """State of a rule with a count."""

    rule: State
    total: jax.Array  # int32, shape ()


def sum_steps(commits: Commits) -> jax.Array:
    """Return the local steps of all commits of an update."""
    return jnp.sum(jnp.where(commits.worker == NOBODY, 0, commits.steps)).astype(jnp.int32)


def counted(optimizer: DistributedOptimizer) -> DistributedOptimizer:
    """Return the optimizer whose workers know how many steps were in all commits at the center that they adopted.

    A reply carries the sum of all windows so far: four bytes. The count of a worker's state is that sum.

    Raises:
        ValueError: windows may begin without a reply that carries the sum.
    """
    worker, server, synchrony = optimizer.worker, optimizer.server, optimizer.synchrony
    if not synchrony.direct:
        raise ValueError("its server may refuse commits or hold workers back, whose replies carry no count")
    if synchrony.fetch > 1 or synchrony.start_after or synchrony.overlap:
        raise ValueError(
            "fetch, warm_start and fragments.overlap let windows begin without a fresh reply, which carries the count; "
            "leave them out, or set schedule.clock=steps"
        )

    def commit(window: Window, state: State) -> tuple[Message, State]:
        message, rule = worker.commit(window, state.rule)
        return message, state._replace(rule=rule)

    def adopt(reply: Reply, window: Window, state: State) -> tuple[Params, State]:
        params, rule = worker.adopt(reply[0], window, state.rule)
        return params, Counted(rule, reply[1])

    def begin(params: Params) -> State:
        return Counted(worker.init(params), jnp.zeros((), jnp.int32))

    def rejoin(params: Params, state: State) -> State:
        return state._replace(rule=worker.rejoin(params, state.rule))

    def init(params: Params, workers: int) -> State:
        return Counted(server.init(params, workers), jnp.zeros((), jnp.int32))

    def update(commits: Commits, state: State, center: Params) -> Update:
        result = server.update(commits, state.rule, center)
        q = len(commits.worker)
        total = state.total + sum_steps(commits)
        each = result.replies
        if each is None:
            each = repeated(result.center, q)
        replies = (each, jnp.broadcast_to(total, (q,)))
        return result._replace(state=Counted(result.state, total), replies=replies)

    inside = worker.steps.within(lambda state: state.rule)
    rule = worker._replace(commit=commit, adopt=adopt, init=begin, rejoin=rejoin, steps=inside)
    return optimizer.wrapped(server.around(init, update), worker=rule)

"""What a rule's `adopt` reads, and which of its results depend on the window, found by tracing it."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import jax
from jax.interpreters.partial_eval import dce_jaxpr

from distopt.rules import Adopted, DistributedOptimizer, Params, Reply, State, Window
from distopt.training.pipeline.trial import adopt_reply, exchange, trial_window


class Adoption(NamedTuple):
    """The data flow of `adopt`. The lists have an entry for each leaf of the rule's state."""

    reads_ends: bool  # `Window.start` or `Window.end`
    reads_state: list[bool]
    params_follow_ends: bool  # as in elastic averaging
    local_follows_window: bool  # the inner optimizer's state, if `adopt` replaces it
    state_follows_window: list[bool]


def trace_adoption(optimizer: DistributedOptimizer, params: Params, reply: Reply | None = None) -> Adoption:
    """Return the data flow of an optimizer's `adopt`; without a `reply`, for that of a trial exchange."""

    def adopt(ends: tuple[Params, Params], scalars: dict[str, Any], state: State) -> tuple[Adopted, State]:
        answer = exchange(optimizer, params, optimizer.workers or 1).reply if reply is None else reply
        trial = trial_window(optimizer, params)
        return adopt_reply(optimizer, answer, Window(*ends, number=trial.number, **scalars), trial.local, state)

    window = jax.eval_shape(lambda: trial_window(optimizer, params))
    scalars = {"steps": window.steps, "loss": window.loss, "rate": window.rate}
    state = jax.eval_shape(optimizer.worker.init, params)
    closed, (adopted, _) = jax.make_jaxpr(adopt, return_shape=True)((params, params), scalars, state)
    jaxpr = closed.jaxpr
    end_leaves = 2 * len(jax.tree.leaves(params))
    window_leaves = end_leaves + len(scalars)
    used = {id(each) for each in (*jaxpr.outvars, *(var for step in jaxpr.eqns for var in step.invars))}
    is_read = [id(each) in used for each in jaxpr.invars]

    def follows(outputs: Sequence[int], inputs: int) -> bool:
        """Return whether any of some outputs depends on the first inputs, also through nested calls."""
        if not any(is_read[:inputs]):
            return False
        _, is_needed = dce_jaxpr(jaxpr, [place in outputs for place in range(len(jaxpr.outvars))])
        return any(is_needed[:inputs])

    first_local = len(jax.tree.leaves(adopted.params))
    first_state = len(jax.tree.leaves(adopted))
    return Adoption(
        reads_ends=any(is_read[:end_leaves]),
        reads_state=is_read[window_leaves:],
        params_follow_ends=follows(range(first_local), end_leaves),
        local_follows_window=follows(range(first_local, first_state), window_leaves),
        state_follows_window=[follows([place], window_leaves) for place in range(first_state, len(jaxpr.outvars))],
    )


def choose_leaves(is_first: Sequence[bool], first: State, second: State) -> State:
    """Return a state with some leaves of one state, and the others of another."""
    leaves, structure = jax.tree.flatten(first)
    choices = zip(is_first, leaves, jax.tree.leaves(second), strict=True)
    return jax.tree.unflatten(structure, [one if takes_first else other for takes_first, one, other in choices])

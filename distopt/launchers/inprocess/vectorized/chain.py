"""The program that takes many updates in one call, each with the windows of its commits."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.inprocess.vectorized.fleet import Central, Fleet, Served, Turns
from distopt.launchers.inprocess.vectorized.programs import LocalSteps, Program, Programs
from distopt.launchers.inprocess.vectorized.turns import Turn
from distopt.rules import Links
from distopt.training.batches import Batches, Itinerary

WINDOWS = 512  # of one call; more would delay signals and progress, and save nothing


class Chain(NamedTuple):
    """Consecutive updates of one run with q commits each. Leaves have room for `length(q)` updates."""

    updates: Any  # how many there are; int32, shape ()
    batches: (
        Batches  # leaves of shape (room, q, …), but `steps` of shape (room,): windows of an update are equally long
    )
    links: Links | None  # leaves of shape (room, 1, q, D)


def length(quorum: int) -> int:
    """Return the most updates of one call."""
    return max(1, WINDOWS // quorum)


def chain_of(turns: Sequence[Turn], itineraries: Sequence[Itinerary], links: Links | None) -> Chain:
    """Return some updates as arrays, and advance the itineraries of their committers."""
    quorum = len(turns[0].commits)
    room = length(quorum)
    workers = np.array([commit.worker for turn in turns for commit in turn.commits])
    steps = np.zeros(room, np.int32)
    steps[: len(turns)] = [turn.commits[0].steps for turn in turns]
    places = np.argsort(workers, kind="stable")
    own = np.split(places, np.flatnonzero(np.diff(workers[places])) + 1)
    windows = [itineraries[workers[each[0]]].several(steps[each // quorum])._replace(steps=None) for each in own]

    def in_order(*leaves: np.ndarray) -> np.ndarray:
        shape = leaves[0].shape[1:]
        every = np.zeros((room * quorum, *shape), leaves[0].dtype)
        every[places] = np.concatenate(leaves)
        return every.reshape(room, quorum, *shape)

    return Chain(np.int32(len(turns)), jax.tree.map(in_order, *windows)._replace(steps=steps), links)


def chain_program(steps: LocalSteps, programs: Programs) -> Program:
    """Return the program for the chains of a fleet of one run. Its loop is the same for chains of every length."""

    @jax.jit  # so that it is traced once, for its shapes and for the loop
    def update(
        numbers: tuple[jax.Array, jax.Array],
        fleet: Fleet,
        central: Central,
        batches: Batches,
        links: Links | None,
        keys: jax.Array,
        data: Any,
    ) -> tuple[Fleet, Central, Served]:
        (of_rules, of_steps), rows = numbers, batches.worker
        progress = steps.take.function(of_steps, fleet.position, rows, batches, keys, data)
        fleet = programs.arrive.function(of_rules, fleet, rows, progress, batches, keys)
        turn = Turns(rows[None, None], jnp.ones((1, 1), bool), rows, jnp.arange(len(rows)), links)
        return programs.serve.function(of_rules, fleet, central, turn)

    def take(
        numbers: tuple[jax.Array, jax.Array], fleet: Fleet, central: Central, chain: Chain, keys: jax.Array, data: Any
    ) -> tuple[Fleet, Central, Served]:
        def given(i: Any) -> tuple[Any, ...]:
            links = jax.tree.map(lambda leaf: leaf[i][None], chain.links)
            return jax.tree.map(lambda leaf: leaf[i], chain.batches), links, keys, data

        def step(i: jax.Array, before: tuple[Fleet, Central, Served]) -> tuple[Fleet, Central, Served]:
            fleet, central, served = update(numbers, before[0], before[1], *given(i))
            return fleet, central, jax.tree.map(lambda every, one: every.at[i].set(one[0]), before[2], served)

        *_, one = jax.eval_shape(update, numbers, fleet, central, *given(0))
        empty = jax.tree.map(lambda leaf: jnp.zeros((len(chain.batches.steps), *leaf.shape[1:]), leaf.dtype), one)
        return jax.lax.fori_loop(0, chain.updates, step, (fleet, central, empty))

    return Program(take, donate=(1, 2))

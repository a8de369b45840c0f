"""The program that takes many updates in one call, each with the windows of its commits."""

from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.compat import corrections
from distopt.launchers.inprocess.vectorized.fleet import Central, Fleet, Served, Standing
from distopt.launchers.inprocess.vectorized.programs import LocalSteps, Program, Programs
from distopt.launchers.inprocess.vectorized.turns import Turn
from distopt.rules import Links
from distopt.training.plan.sizes import ROWS
from distopt.training.worker.batches import Batches, Itinerary

WINDOWS = 512  # of one call; more would delay signals and progress, and save nothing
Carried = tuple[Standing, Standing | None, Central, Served]  # all workers, the next committers, the server, the record


class Chain(NamedTuple):
    """Consecutive updates of one run with q commits each. Leaves have room for `length` updates."""

    updates: Any  # how many there are; int32, shape ()
    batches: (
        Batches  # leaves of shape (room, q, …), but `steps` of shape (room,): windows of an update are equally long
    )
    links: Links | None  # leaves of shape (room, 1, q, D)


def length(quorum: int, rows: int) -> int:
    """Return the most updates of one call; fewer where windows have more rows, so that the arrays stay small."""
    return max(1, WINDOWS * ROWS // max(ROWS, rows) // quorum)


def chain_of(turns: Sequence[Turn], itineraries: Sequence[Itinerary], links: Links | None, room: int) -> Chain:
    """Return some updates as arrays with room for so many, and advance the itineraries of their committers."""
    quorum = len(turns[0].commits)
    workers = np.array([commit.worker for turn in turns for commit in turn.commits])
    steps = np.zeros(room, np.int32)
    steps[: len(turns)] = [turn.commits[0].steps for turn in turns]
    places = np.argsort(workers, kind="stable")
    own = np.split(places, np.flatnonzero(np.diff(workers[places])) + 1)
    windows = []
    for commits in own:
        updates = commits // quorum
        progress = [turns[update].progress for update in updates.tolist()]
        windows.append(itineraries[workers[commits[0]]].several(steps[updates], progress)._replace(steps=None))

    def in_order(*leaves: np.ndarray) -> np.ndarray:
        shape = leaves[0].shape[1:]
        every = np.zeros((room * quorum, *shape), leaves[0].dtype)
        every[places] = np.concatenate(leaves)
        return every.reshape(room, quorum, *shape)

    return Chain(np.int32(len(turns)), jax.tree.map(in_order, *windows)._replace(steps=steps), links)


def chain_program(steps: LocalSteps, programs: Programs) -> Program:
    """Return the program for the chains of a fleet of one run. Its loop is the same for chains of every length."""
    is_unbatched = corrections.SINGLE_WINDOWS.is_in(programs.experiment.spec.release)

    @jax.jit  # so that it is traced once, for its shapes and for the loop
    def update(
        numbers: tuple[jax.Array, jax.Array],
        own: Standing,
        central: Central,
        batches: Batches,
        links: Links | None,
        keys: jax.Array,
        data: Any,
    ) -> tuple[Standing, Central, Served]:
        (of_rules, of_steps), run = numbers, jnp.zeros_like(batches.worker)
        step_windows = steps.step_single if is_unbatched and len(run) == 1 else steps.windows
        progress = step_windows(of_steps[run], own.position, batches, keys[run], data)
        return programs.at_once(of_rules, own, central, progress, batches, links, keys)

    def take(
        numbers: tuple[jax.Array, jax.Array], fleet: Fleet, central: Central, chain: Chain, keys: jax.Array, data: Any
    ) -> tuple[Fleet, Central, Served]:
        committers = chain.batches.worker
        everybody = committers.shape[1] == len(fleet.version)  # in the order of their rows, so that none is moved

        def given(i: Any) -> tuple[Any, ...]:
            return *jax.tree.map(lambda leaf: leaf[i], (chain.batches, chain.links)), keys, data

        def read(every: Standing, i: Any) -> Standing | None:
            rows = committers.at[i].get(mode="clip")
            return None if everybody else jax.tree.map(lambda leaf: leaf.at[rows].get(mode="clip"), every)

        def write(i: Any, leaf: jax.Array, new: jax.Array) -> jax.Array:
            return leaf.at[slice(None) if everybody else committers[i]].set(new, mode="drop")

        def step(i: jax.Array, before: Carried) -> Carried:
            every, own, central, record = before
            own, central, served = update(numbers, own or every, central, *given(i))
            every = jax.tree.map(partial(write, i), every, own)
            record = jax.tree.map(lambda leaf, one: leaf.at[i].set(one), record, served)
            # The next rows are read after this write: XLA copies a whole array that is read beside a write to it.
            return every, read(every, i + 1), central, record

        every = Standing(fleet.position, fleet.pulled, fleet.version)
        own = read(every, 0)
        *_, one = jax.eval_shape(update, numbers, own or every, central, *given(0))
        empty = jax.tree.map(lambda leaf: jnp.zeros((len(committers), *leaf.shape), leaf.dtype), one)
        every, _, central, record = jax.lax.fori_loop(0, chain.updates, step, (every, own, central, empty))
        return fleet._replace(**every._asdict()), central, record

    return Program(take, donate=(1, 2), options=programs.options)

"""Exchanges between neighbours by hand: the rules of an optimizer on one number per worker, in float64."""

import itertools
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.rules import Commits, DistributedOptimizer, Links, Rounds, Window
from distopt.rules.peering import Peering
from distopt.topologies import Topology, build

#: these programs are compiled for a few rounds of a few numbers, so compiling must be cheap, and nothing else
CHEAP = {"xla_llvm_disable_expensive_passes": True}

Updates = Callable[..., Any]  # θ of all workers, shape (n,), number of the round from 0 on → u of each


class Course(NamedTuple):
    """What happened."""

    where: np.ndarray  # θ of each worker before each round and at the end, shape (rounds + 1, n)
    moved: np.ndarray  # u of each worker in each round, 0 where it was not there, shape (rounds, n)
    states: Any  # of the workers, leaves of shape (n, ...)
    server: Any  # the state of the server rule


def graph(name: str, workers: int, **settings: Any) -> Topology:
    """A topology by name."""
    topology = build({"name": name, **settings}, workers, 0)
    assert topology is not None
    return topology


def rounds(
    optimizer: DistributedOptimizer,
    topology: Topology,
    updates: Updates,
    number: int,
    start: Any = 0.0,
    until: Sequence[int] | None = None,
) -> Course:
    """Let all workers exchange in rounds; worker k leaves after `until[k]` of them."""
    n, peers = topology.workers, optimizer.peers
    assert isinstance(peers, Rounds)
    peering = Peering(topology, lag=peers.lag, whole=peers.whole, push_sum=peers.push_sum)
    ends = sorted({number, *(until or ())})
    where, moved = [np.broadcast_to(np.asarray(start, float), (n,))[None]], []
    with jax.enable_x64(True):
        x = jnp.asarray(where[0][0])[:, None]
        states = jax.vmap(optimizer.worker.init)(x)
        server = optimizer.server.init(x[0], n)
        for first, end in itertools.pairwise([0, *ends]):
            there = np.array([k for k in range(n) if until is None or until[k] > first])
            scan = partial(jax.lax.scan, partial(_round, optimizer, updates, there))
            program = jax.jit(scan, compiler_options=CHEAP)
            for alike in _alike(range(first, end), peering.whole):
                links = [exact(peering, t + 1, there.tolist()) for t in alike]
                given = (np.array(alike), *map(np.stack, zip(*links, strict=True)))
                (x, states, server), told = program((x, states, server), given)
                where.append(np.asarray(told[0]))
                moved.append(np.asarray(told[1]))
        return Course(*map(np.concatenate, (where, moved)), *jax.tree.map(np.asarray, (states, server)))


def _alike(numbers: Sequence[int], whole: int | None) -> list[list[int]]:
    """Split the numbers of rounds where everybody hears everybody, because links then have another shape."""
    by_kind = itertools.groupby(numbers, lambda t: bool(whole) and (t + 1) % (whole or 1) == 0)
    return [list(some) for _, some in by_kind]


def exact(peering: Peering, number: int, there: list[int]) -> tuple[np.ndarray, np.ndarray]:
    """Whom workers hear in a round, with weights in float64."""
    sources, weights = peering.heard(number, there)
    if peering.whole and number % peering.whole == 0:
        return sources, np.full(sources.shape, 1 / len(there))
    for column, late in enumerate([0] + [peering.lag] * (sources.shape[1] - 1)):
        if number > late:
            matrix = peering.topology.weights(number - 1 - late, there)
            at = np.searchsorted(there, sources[:, column])
            weights = weights.astype(np.float64)
            weights[:, column] = np.where(weights[:, column] == 0, 0, matrix[np.arange(len(there)), at])
    np.testing.assert_allclose(weights, peering.heard(number, there).weights, rtol=1e-6)  # more digits, no other values
    return sources, weights


def _round(optimizer: DistributedOptimizer, updates: Updates, there: np.ndarray, before: Any, given: Any) -> Any:
    everybody, everything, server = before
    t, sources, weights = given
    u = jnp.zeros(len(everybody)).at[there].set(jnp.broadcast_to(updates(everybody[:, 0], t), len(everybody))[there])
    x, states = jax.tree.map(lambda leaf: leaf[there], (everybody, everything))
    keys = jnp.broadcast_to(jax.random.key(0), len(there))  # no encoder of these tests draws
    windows = Window(x, x + u[there][:, None], jnp.ones(len(x), jnp.int32), key=keys)
    messages, states = jax.vmap(optimizer.worker.commit)(windows, states)
    commits = Commits(jnp.asarray(there), jnp.zeros(len(there), jnp.int32), messages, x, links=Links(sources, weights))
    update = optimizer.server.update(commits, server, x[0])
    after = jax.vmap(optimizer.worker.adopt)(update.replies, windows._replace(key=None), states)
    x, states = jax.tree.map(lambda leaf, new: leaf.at[there].set(new), (everybody, everything), after)
    return (x, states, update.state), (x[:, 0], u)


H, B = np.array([1.0, 2.0, 3.0, 4.0]), np.array([0.0, 1.0, 2.0, 3.0])


def steps(rate: float, h: np.ndarray = H, b: np.ndarray = B) -> Updates:
    """Steps of gradient descent where worker k has h (x − b)² / 2; with h and b as above the mean's optimum is 2."""
    return lambda x, t=0: -rate * h * (x - b)


def still(x: Any, t: Any = 0) -> Any:
    """No steps."""
    del t
    return 0 * x


def drawn(x: Any, t: Any) -> Any:
    """Updates that nothing explains."""
    return jnp.asarray(DRAWN)[t, : len(x)]


DRAWN = np.random.default_rng(0).normal(size=(32, 8))

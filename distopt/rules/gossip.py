"""How workers without a server exchange with their neighbours: in rounds, or in pairwise meetings."""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import jax

from distopt.rules.evaluated import Statistic
from distopt.rules.pytrees import Message, Params, Reply, State
from distopt.topologies import Topology

Needs = Callable[[Topology, Sequence[int]], str | None]
"""From a graph and the workers in it that have budget left to what a method lacks there, and the way out, in words.

None: nothing. Each such set of workers of a run is asked about before it starts.
"""


def any_graph(topology: Topology, present: Sequence[int]) -> None:
    """Lack nothing in any graph."""
    del topology, present


class Rounds(NamedTuple):
    """Workers exchange with neighbours in rounds; each waits for the messages of its own neighbours, and for no others.

    With its commit number t worker k hears its neighbours' commits number t, and its own.
    """

    mix: Callable[[Message, jax.Array], Reply]  # D messages (leading axis), their weights (D,) → the reply
    lag: int = 0  # V: what neighbours sent V rounds ago is heard instead; nothing in the first V rounds
    whole: int | None = None  # every so many rounds everybody hears everybody, at equal weights
    needs: Needs = any_graph
    decode: Callable[[Message, Params], Any] | None = None  # message, like θ → what it encodes, whose norm is recorded
    push_sum: bool = False  # messages are mass: what is sent leaves its worker, also while nothing arrives yet
    doubts: Needs = any_graph  # like `needs`, but its words are a warning, and the run goes ahead
    average: Callable[[State], Params] | None = None  # set by `evaluate.average`: from a worker's state, its own one
    statistics: tuple[Statistic, ...] = ()  # set by distopt: the model's learnt state, which is read with the replicas


class Meetings(NamedTuple):
    """A worker that commits meets one neighbour, drawn anew each time, which does not stop for it.

    Every worker has a value that others may change while it computes; it begins as the initial parameters.
    """

    meet: Callable[[Params, Params, Message, jax.Array], tuple[Params, Params]]
    """Own value, the other's, the commit, the other's share of a mean → both values; alone it meets itself at 0."""
    needs: Needs = any_graph

"""How workers exchange without a server: along which links, how late, and when with everybody.

No JAX: virtual time, predictions and processes read it as they read `distopt.rules.synchrony`.
"""

from collections.abc import Container, Mapping, Sequence
from math import lcm
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from distopt.topologies import Topology
from distopt.topologies.foreign import record_graphs

NONE_LOST: Mapping[int, "Gone"] = {}
DRAWS = 5  # separates the draws of partners from others of the same seed


class Heard(NamedTuple):
    """Whom each of q workers hears, its own message first; shorter lists are filled up with itself at weight 0."""

    sources: NDArray[np.int32]  # workers, shape (q, D)
    weights: NDArray[np.float32]  # shape (q, D)


class Gone(NamedTuple):
    """A worker that was lost for good."""

    last: int  # number of its last commit
    end: int  # number of the last commit that its budget had


class Peering(NamedTuple):
    """Who hears whom in which round, or who meets whom."""

    topology: Topology
    meetings: bool = False  # a committer meets one neighbour; else all exchange in rounds
    lag: int = 0  # V: neighbours hear what was sent V rounds ago
    whole: int | None = None  # every so many rounds everybody hears everybody, at equal weights
    seed: int = 0  # of the draws of partners
    push_sum: bool = False  # see `Rounds.push_sum`

    @property
    def told(self) -> dict[str, Any]:
        """What a run tells of it besides its configuration, which has topology and seed."""
        graphs = {"graphs": record_graphs(self.topology)} if self.topology.foreign else {}
        return {"meetings": self.meetings, "lag": self.lag, "whole": self.whole, **graphs}

    def alike(self, number: int) -> int:
        """Return the first round in which the same workers hear the same others at the same weights."""
        if self.topology.period is None or number <= self.lag:
            return number
        period = lcm(self.topology.period, self.whole or 1)
        return self.lag + 1 + (number - self.lag - 1) % period

    def heard(
        self, number: int, workers: Sequence[int], partner: int | None = None, gone: Mapping[int, Gone] = NONE_LOST
    ) -> Heard:
        """Return whom workers hear in an update.

        A lost worker stays in the graph until its budget would have ended, so that the weights of the others do not
        depend on when its loss is noticed: they may be rounds ahead of it. Who hears it takes its own message instead.

        Args:
            number: of the update, 1, 2, …: of the round, unless they are meetings.
            workers: that commit in it, ordered.
            partner: whom the committer of a meeting meets; −1 or None: nobody.
            gone: workers that are lost.
        """
        if self.meetings:
            own = workers[0]
            if partner is None or partner < 0:
                return Heard(np.array([[own, own]], np.int32), np.array([[1, 0]], np.float32))
            return Heard(np.array([[own, partner]], np.int32), np.full((1, 2), 0.5, np.float32))
        missing = [k for k, each in gone.items() if each.last < number <= each.end]
        heard = self._graph(number, workers, missing)
        if self.lag:
            sources, weights = np.repeat(heard.sources[:, :1], heard.sources.shape[1], axis=1), 0 * heard.weights
            weights[:, 0] = heard.weights[:, 0] if self.push_sum else 1  # nothing arrives yet
            if number > self.lag:
                earlier = self._graph(number - self.lag, workers, missing)
                sources, weights = earlier.sources, earlier.weights.copy()
                weights[:, 0] = heard.weights[:, 0]
            heard = Heard(sources, weights)
        return _without(heard, [k for k in missing if gone[k].last < number - self.lag])

    def messages(self, heard: Heard) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
        """Return the messages that each of the workers sends to others, and receives from them, shapes (q,)."""
        who, others = heard.sources[:, 0], heard.sources != heard.sources[:, :1]
        received = np.count_nonzero(others, axis=1)
        if self.meetings:  # the other's value comes, and goes back changed
            return received, received
        return np.bincount(heard.sources[others], minlength=int(who.max()) + 1)[who], received

    def _graph(self, number: int, workers: Sequence[int], missing: Sequence[int] = ()) -> Heard:
        """Return whom workers send to and hear in a round, without a lag, in the graph of them and those missing."""
        if self.whole and number % self.whole == 0:  # without a lag nobody is ahead of it
            everybody = sorted({*workers, *missing}) if self.lag else workers
            q = len(everybody)
            others = np.array([[k, *(j for j in everybody if j != k)] for k in workers], np.int32)
            return Heard(others, np.full(others.shape, 1 / q, np.float32))
        everybody = sorted({*workers, *missing})
        sources, weights = self.topology.links(number - 1, tuple(everybody))
        rows = np.searchsorted(everybody, workers)
        return Heard(np.asarray(everybody, np.int32)[sources[rows]], weights[rows])

    def hearers(self, number: int, workers: Sequence[int]) -> dict[int, list[int]]:
        """Return for each worker those that its message of a round goes to, in the order in which it sends them.

        It begins with those whose numbers follow its own, so that not all send to the same one first.
        """
        found: dict[int, list[int]] = {k: [] for k in workers}
        for own, *others in self._graph(number, workers).sources.tolist():
            for sender in others:
                if sender != own:
                    found[sender].append(own)
        return {k: [*(j for j in hearers if j > k), *(j for j in hearers if j < k)] for k, hearers in found.items()}

    def partner(self, worker: int, sequence: int, present: Container[int]) -> int:
        """Return whom a worker meets with its commit number `sequence`; −1: none of its neighbours is present."""
        neighbours = [other for other in np.flatnonzero(self.topology.ever[worker]).tolist() if other in present]
        if not neighbours:
            return -1
        draw = np.random.default_rng((self.seed, DRAWS, worker, sequence)).integers(len(neighbours))
        return int(neighbours[draw])


def _without(heard: Heard, silent: Sequence[int]) -> Heard:
    """Return whom workers hear if they take their own message for those that some would have sent."""
    if not silent:
        return heard
    gone = np.isin(heard.sources, silent)
    weights = np.where(gone, 0, heard.weights)
    weights[:, 0] += np.where(gone, heard.weights, 0).sum(axis=1)
    return Heard(np.where(gone, heard.sources[:, :1], heard.sources), weights)

"""Whom the committers of some turns hear among their neighbours, as arrays."""

from collections.abc import Mapping, Sequence

import jax.numpy as jnp
import numpy as np

from distopt.launchers.inprocess.vectorized.turns import Turn
from distopt.rules import Links
from distopt.rules.peering import Heard, Peering


def gather_links(
    peerings: Sequence[Peering | None], turns: Mapping[int, list[Turn]], shape: tuple[int, ...]
) -> Links | None:
    """Return the links of turns by run, for committers of the shape (turns, runs, q); None with a server."""
    heard: dict[tuple[int, int], Heard] = {}
    for run, of_run in turns.items():
        if (peering := peerings[run]) is None:
            return None
        for i, turn in enumerate(of_run):
            workers = [commit.worker for commit in turn.commits]
            heard[i, run] = peering.heard(turn.version, workers, turn.commits[0].partner)

    most_neighbours = max(of_turn.sources.shape[1] for of_turn in heard.values())
    sources = np.zeros((*shape, most_neighbours), np.int32)
    weights = np.zeros((*shape, most_neighbours), np.float32)
    for (i, run), (turn_sources, turn_weights) in heard.items():
        committers, neighbours = turn_sources.shape  # a chain's update may lack commits
        sources[i, run, :committers] = turn_sources[:, :1]  # the places that are left over get no weight
        sources[i, run, :committers, :neighbours] = turn_sources
        weights[i, run, :committers, :neighbours] = turn_weights
    return Links(jnp.asarray(sources), jnp.asarray(weights))

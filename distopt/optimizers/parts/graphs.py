"""What methods need of the graph along which their workers exchange: the `needs` of `Rounds` and `Meetings`."""

from collections.abc import Sequence

import numpy as np

from distopt.topologies import Topology

BOUND = -1 / 3  # λ_min must not be below
ROUNDING = 1e-6  # of an eigenvalue


def averaging(topology: Topology, present: Sequence[int]) -> str | None:
    """Need weights whose rows sum to 1, so that workers that agree stay where they are."""
    if not topology.directed:
        return None
    rows = [topology.weights(round, present).sum(axis=1) for round in range(topology.period or 1)]
    if np.allclose(rows, 1.0):
        return None
    found = "in this directed graph the rows of the mixing matrix do not sum to 1"
    if len(present) == topology.workers:
        return f"{found}; set topology=ring, or optimizer=sgp"
    return (
        f"{found} once only {len(present)} of {topology.workers} workers have windows left; set budget=shared, "
        "or topology=ring, or optimizer=sgp"
    )


def undirected(topology: Topology, present: Sequence[int]) -> str | None:
    """Need that two workers hear each other."""
    del present
    return "it needs an undirected graph; set topology=ring" if topology.directed else None


def constant(topology: Topology, present: Sequence[int]) -> str | None:
    """Need an undirected graph that is the same in each round."""
    if topology.period != 1:
        return "it needs the same graph in each round; set topology=ring"
    return undirected(topology, present)


def above_a_third(topology: Topology, present: Sequence[int]) -> str | None:
    """Need a constant symmetric W with λ_min ≥ −1/3."""
    if words := constant(topology, present):
        return words.replace("topology=ring", "topology=path, or optimizer=exact_diffusion")
    if (least := topology.least_eigenvalue(0, present)) > BOUND - ROUNDING:
        return None
    return (
        f"the smallest eigenvalue of the mixing matrix is {least:.3f} and must be at least -1/3, or the correction "
        "grows; set optimizer=exact_diffusion, or topology=path"
    )


def warn_at_a_third(topology: Topology, present: Sequence[int]) -> str | None:
    """Return a warning if λ_min = −1/3, as on a ring of even length; None if it is larger."""
    if topology.least_eigenvalue(0, present) > BOUND + ROUNDING:
        return None
    return (
        "the smallest eigenvalue of the mixing matrix is -1/3, the bound of stability: only the curvature of the loss "
        "damps the correction; if it oscillates, set optimizer=exact_diffusion, or topology=path"
    )

"""Where a run lies on the map: how dear communication is, how unequal the workers are, and how many."""

from collections.abc import Mapping
from typing import Any, NamedTuple

import jax
import numpy as np

from distopt.cluster import Cluster, predict
from distopt.cluster.draws import Workload
from distopt.cluster.laws import Law
from distopt.cluster.links import Link, WorkerLinks
from distopt.rules import modes
from distopt.rules.synchrony import Synchrony
from distopt.training.building import model_of, outline
from distopt.training.plan.step_time import step_seconds

ROUNDS, SEEDS = 40, 5  # of synchronous SGD that are predicted
BYTES = 4  # of a parameter


class Conditions(NamedTuple):
    """What synchronous SGD meets on a cluster; both times are in units of a mean local step."""

    workers: int
    communication: float  # the time of one exchange of the model by all workers
    inequality: float  # the time of a round's slowest step

    def factors(self, other: "Conditions") -> dict[str, float]:
        """Return by which factor each condition differs from another's; communication counts with the step."""
        mine, theirs = (each._replace(communication=1 + each.communication) for each in (self, other))
        return {name: a / b for name, a, b in zip(self._fields, mine, theirs, strict=True)}

    def distance(self, other: "Conditions") -> float:
        """Return the Euclidean length of the logarithms of the `factors`."""
        return float(np.linalg.norm(np.log([*self.factors(other).values()])))


def conditions(config: Mapping[str, Any]) -> Conditions:
    """Return the conditions of a validated configuration, on its cluster model."""
    parameters = config["cluster"]["proxy_for"] or sum(
        leaf.size for leaf in jax.tree.leaves(model_of(config).initial[0])
    )
    workers, size = config["workers"], BYTES * int(parameters)
    cluster = Cluster.from_settings(modes.cluster_settings(config))
    cluster = cluster._replace(start_s=0.0, failure_s=float("inf"), absences=None)
    if not cluster.trace:
        cluster = cluster._replace(step=cluster.step._replace(seconds=step_seconds(outline(config))))
    step = Law(cluster.step.seconds)
    equal = cluster._replace(step=step, trace=None, spread=0.0, straggler_chance=0.0, straggler_workers=())
    free = cluster._replace(up=Link(), down=Link(), links=WorkerLinks(), server=Law(0.0), collective=None, shared=False)

    def round_s(model: Cluster, seeds: int) -> float:
        load = Workload(workers, 1, np.full(workers, ROUNDS), Synchrony(quorum=workers), bytes_up=size, bytes_down=size)
        return float(np.mean([predict(model, load._replace(seed=seed))["time_s"] for seed in range(seeds)])) / ROUNDS

    return Conditions(workers, max(0.0, round_s(equal, 1) / step.seconds - 1), round_s(free, SEEDS) / step.seconds)

"""On which nodes actors may be: what `launcher.placement` promises, and whether it can be and was kept.

| strategy | promise |
|---|---|
| every one | the server, or the registry of workers that exchange without one, is on the driver's node |
| `STRICT_PACK` | all worker actors are on one node |
| `STRICT_SPREAD` | no two worker actors are on one node |
| `PACK`, `SPREAD` | no more: Ray takes as few nodes as it can, or deals the actors out as evenly as it can |
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from distopt.errors import ConfigError, DistoptError
from distopt.launchers.ray.hosts.layout import Layout


class Placement(NamedTuple):
    """The nodes of a run's actors, by Ray's names of nodes."""

    strategy: str
    driver: str
    server: str
    workers: list[str]  # of each worker actor
    shards: Sequence[str] = ()  # of the servers beside the first one

    def check(self) -> None:
        """Raise DistoptError if an actor is not where `strategy` promises."""
        if self.server != self.driver:
            raise DistoptError(f"launcher: the server is on node {self.server} instead of the driver's, {self.driver}")
        nodes = len(set(self.workers))
        wanted = {"STRICT_PACK": 1, "STRICT_SPREAD": len(self.workers)}.get(self.strategy, nodes)
        if nodes != wanted:
            actors = f"{len(self.workers)} worker actors"
            raise DistoptError(f"launcher.placement={self.strategy}: {actors} are on {nodes} nodes instead of {wanted}")


def require_room(strategy: str, layout: Layout, nodes: Sequence[Mapping[str, Any]]) -> None:
    """Raise ConfigError if a strategy cannot be had on these nodes, even if they were free.

    Args:
        strategy: `launcher.placement`.
        layout: the worker actors.
        nodes: as `ray.nodes()` tells them.
    """
    actors = len(layout.hosted)
    resources = [node["Resources"] for node in nodes if node["Alive"]]
    if strategy not in ("STRICT_PACK", "STRICT_SPREAD"):
        return
    packed = strategy == "STRICT_PACK"
    each = actors if packed else 1
    cpus, gpus = layout.cpus * each, layout.gpus * each
    able = sum(r.get("CPU", 0) >= cpus and r.get("GPU", 0) >= gpus for r in resources)
    if able >= (needed := 1 if packed else actors):
        return
    what = f"{cpus:g} CPU" + (f" + {gpus:g} GPU" if gpus else "")
    raise ConfigError(
        f"launcher.placement={strategy}: {actors} worker actors need {needed} {'node' if packed else 'nodes'} with "
        f"{what}, the cluster has {able} of {len(resources)}: set launcher.workers_per_actor higher, or "
        f"launcher.placement={strategy.removeprefix('STRICT_')}"
    )

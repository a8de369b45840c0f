"""On which nodes actors may be: what `launcher.placement` promises, and whether it can be and was kept.

| strategy | promise |
|---|---|
| every one | the server, or the registry of workers that exchange without one, is on the driver's node |
| `STRICT_PACK` | all worker actors are on one node |
| `STRICT_SPREAD` | no two worker actors are on one node |
| `PACK`, `SPREAD` | no more: Ray takes as few nodes as it can, or deals the actors out as evenly as it can |

Unless the strategy is `STRICT_SPREAD`, the actors of one worker share a node wherever one has room for all of them.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from distopt.errors import ConfigError, DistoptError
from distopt.launchers.ray.hosts.layout import Layout, gpu_places


class Placement(NamedTuple):
    """The nodes of a run's actors, by Ray's names of nodes."""

    strategy: str
    driver: str
    server: str
    workers: list[str]  # of each worker actor
    shards: Sequence[str] = ()  # of the servers beside the first one

    @property
    def spans_nodes(self) -> bool:
        """Whether a server or a worker is on another node than the driver."""
        return {self.server, *self.shards, *self.workers} != {self.driver}

    def check(self, is_colocated: bool = False) -> None:
        """Raise DistoptError if an actor is not where `strategy` promises. Colocated shards follow the workers."""
        if self.server != self.driver and not is_colocated:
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
    actors = layout.actors
    resources = [node["Resources"] for node in nodes if node["Alive"]]
    if (layout.team_size > 1 or layout.gpus > 1) and (room := sum(_count_room(layout, nodes))) < actors:
        raise ConfigError(
            f"launcher.actors_per_worker={layout.team_size}: {len(layout.hosted)} workers need {actors} actors with "
            f"{_name_resources(layout.cpus, layout.gpus)} each, and the {len(resources)} nodes have room for {room}: "
            "lower workers or launcher.cpus_per_actor, or divide each worker's devices over more actors"
        )
    if strategy not in ("STRICT_PACK", "STRICT_SPREAD"):
        return
    packed = strategy == "STRICT_PACK"
    each = actors if packed else 1
    cpus, gpus = layout.cpus * each, layout.gpus * each
    able = sum(r.get("CPU", 0) >= cpus and r.get("GPU", 0) >= gpus for r in resources)
    if able >= (needed := 1 if packed else actors):
        return
    fewer = "workers lower" if layout.team_size > 1 else "launcher.workers_per_actor higher"
    raise ConfigError(
        f"launcher.placement={strategy}: {actors} worker actors need {needed} {'node' if packed else 'nodes'} with "
        f"{_name_resources(cpus, gpus)}, the cluster has {able} of {len(resources)}: set {fewer}, or "
        f"launcher.placement={strategy.removeprefix('STRICT_')}"
    )


def plan_bundles(strategy: str, layout: Layout, nodes: Sequence[Mapping[str, Any]]) -> list[int]:
    """Return the number of actors in each bundle, Ray's unit of resources on one node: a whole team where it fits."""
    size, teams = layout.team_size, len(layout.hosted)
    fitting = 0 if strategy == "STRICT_SPREAD" else min(teams, sum(room // size for room in _count_room(layout, nodes)))
    return [size] * fitting + [1] * ((teams - fitting) * size)


def assign_bundles(bundles: Sequence[int], nodes: Sequence[str], team_size: int) -> list[list[int]]:
    """Return for each team the bundle of each actor, so that a team that is split spans few nodes.

    Args:
        bundles: what `plan_bundles` returned.
        nodes: on which Ray has reserved each.
        team_size: actors of a team.
    """
    whole = [[index] * size for index, size in enumerate(bundles) if size == team_size]
    single = sorted((index for index, size in enumerate(bundles) if size < team_size), key=nodes.__getitem__)
    return whole + [single[first : first + team_size] for first in range(0, len(single), team_size)]


def _count_room(layout: Layout, nodes: Sequence[Mapping[str, Any]]) -> list[int]:
    """Return for how many worker actors each living node has resources."""
    rooms = []
    for resources in (node["Resources"] for node in nodes if node["Alive"]):
        room = int(resources.get("CPU", 0) / layout.cpus + 1e-9)
        rooms.append(min(room, gpu_places(resources.get("GPU", 0), layout.gpus)) if layout.gpus else room)
    return rooms


def _name_resources(cpus: float, gpus: float) -> str:
    return f"{cpus:g} CPU" + (f" + {gpus:g} GPU" if gpus else "")

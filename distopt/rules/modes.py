"""The exchange mode of a run. Sharding and all-reduce have two spellings each, the same in every launcher."""

from collections.abc import Mapping
from typing import Any, Literal

from distopt.schema.cluster import FASTER

ModeName = Literal["server", "shards", "allreduce", "regions", "gossip"]
Config = Mapping[str, Any]
COLOCATED = "cluster.server.colocated"


def servers(config: Config) -> int:
    """Return the number of shards: `launcher.servers` or `cluster.server.count`."""
    return int(max(config["launcher"].get("servers", 1), config["cluster"]["server"]["count"]))


def is_colocated(config: Config) -> bool:
    """Return whether the workers' machines are to hold the shards. On Ray, their placement decides on the mode."""
    return bool(config["cluster"]["server"].get("colocated"))


def collective(config: Config) -> str:
    """Return the all-reduce algorithm, or `server`: `cluster.network.collective`, or a ring for `launcher.exchange`."""
    pattern = str(config["cluster"]["network"]["collective"])
    if pattern == FASTER:  # until a simulation has timed both
        pattern = "server"
    return "ring" if pattern == "server" and config["launcher"].get("exchange") == "allreduce" else pattern


def select_own(*, peers: bool, regions: bool) -> ModeName | None:
    """Return the mode that a decentralized or hierarchical optimizer brings; None if the settings decide."""
    return "gossip" if peers else "regions" if regions else None


def select(config: Config, *, peers: bool, regions: bool) -> ModeName:
    """Return the mode, given whether the optimizer is decentralized or hierarchical. A replay has one server."""
    if own := select_own(peers=peers, regions=regions):
        return own
    if config["launcher"]["name"] == "replay":
        return "server"
    return "allreduce" if collective(config) != "server" else "shards" if servers(config) > 1 else "server"


def cluster_settings(config: Config) -> dict[str, Any]:
    """Return the group `cluster` with what the launcher's spellings ask for."""
    cluster = config["cluster"]
    network, server = {**cluster["network"], "collective": collective(config)}, {**cluster["server"]}
    return {**cluster, "network": network, "server": server | {"count": servers(config)}}

"""The settings of the group `cluster` that only the simulator honours."""

from collections.abc import Mapping
from typing import Any

from distopt.schema.choices import descriptions, read_default_choices, read_defaults
from distopt.schema.cluster import FASTER, LEAST_STEP_S
from distopt.schema.overrides import Overrides
from distopt.settings import flat

COLLECTIVE = "cluster.network.collective"
REAL_COLLECTIVES = (FASTER, "server", "ring")
SHARDING = ("cluster.server.count", "cluster.server.colocated")


def is_simulated(key: str, value: Any) -> bool:
    """Return whether a setting describes simulated hardware, and not an exchange that real workers make too."""
    if key == COLLECTIVE:
        return value not in REAL_COLLECTIVES
    return key.partition(".")[0] == "cluster" and key not in SHARDING


def list_simulated_settings(cluster: Mapping[str, Any]) -> Overrides:
    """Return the overrides by which the group `cluster` models something that real workers would ignore."""
    usual = read_default_choices()["cluster"]
    if cluster["name"] != usual and cluster["name"] in descriptions("cluster"):
        return Overrides({"cluster": cluster["name"]})
    defaults = read_defaults("cluster", usual)
    changed = {key: value for key, value in flat({"cluster": cluster}).items() if value != defaults.get(key)}
    if changed.get("cluster.step.seconds") == LEAST_STEP_S:  # as in every configuration of earlier releases
        del changed["cluster.step.seconds"]
    changed.pop("cluster.name", None)
    return Overrides({key: value for key, value in changed.items() if is_simulated(key, value)})

"""Which recommended exchanges real workers cannot make."""

from collections.abc import Mapping
from typing import Any

from distopt.rules import modes
from distopt.schema.simulated import REAL_COLLECTIVES
from distopt.settings import changed
from distopt.training.checks import support
from distopt.training.checks.properties import find_obstacle_to_shards
from distopt.training.plan.experiment import Experiment

REQUANTIZE = "cluster.network.requantize"


def explain_simulated_only(experiment: Experiment, more_settings: Mapping[str, Any]) -> str | None:
    """Return why Ray would not exchange as a simulated experiment does with some more settings; None if it would."""
    config = changed(experiment.config, more_settings)
    mode = "shards" if modes.is_colocated(config) and experiment.mode == "server" else experiment.mode
    if mode == "allreduce" and (reasons := _list_other_collectives(config)):
        return reasons[0]
    obstacle = next(iter(support.list_obstacles(config, mode)), None)
    if mode != "shards":
        return obstacle
    obstacle = obstacle or find_obstacle_to_shards(experiment)
    return obstacle and f"real shards refuse {obstacle}"


def _list_other_collectives(config: Mapping[str, Any]) -> list[str]:
    reasons = []
    if (pattern := modes.collective(config)) not in REAL_COLLECTIVES:
        reasons.append(f"cluster.network.collective={pattern}: real workers all-reduce as they do with ring")
    if config["cluster"]["network"]["requantize"]:
        reasons.append(f"{REQUANTIZE}=true: real workers do not quantize partial sums")
    return reasons

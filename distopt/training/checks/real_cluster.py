"""Which settings of the group `cluster` a run on Ray cannot honour. Real runs warn of them, and `advise` marks them."""

from collections.abc import Mapping
from typing import Any

from distopt.rules import modes
from distopt.schema.choices import descriptions, read_defaults
from distopt.schema.overrides import Overrides
from distopt.settings import changed, flat
from distopt.training.checks import support
from distopt.training.checks.properties import find_obstacle_to_shards
from distopt.training.plan.experiment import Experiment

REQUANTIZE = "cluster.network.requantize"
#: the settings that choose an exchange; all others describe the simulated hardware
CHOICES = (*support.SHARDED, *support.ALL_REDUCED, modes.COLOCATED, REQUANTIZE)


def warn_of_ignored_settings(experiment: Experiment) -> list[str]:
    """Return the warnings of a real run. Whether a single server can be colocated shows once its workers are placed."""
    config = experiment.config
    warnings = _list_other_collectives(config)
    if modes.is_colocated(config) and experiment.mode == "shards":
        asked, _ = support.spelled(config, "shards")
        warnings.append(f"{modes.COLOCATED}=true: {asked} sets the number of shards; leave it out for one on each node")
    elif modes.is_colocated(config) and experiment.mode != "server":
        asked, _ = support.spelled(config, experiment.mode)
        warnings.append(f"{modes.COLOCATED}=true: has no effect, since {asked} has no single server to shard")
    if ignored := _list_hardware_changes(config):
        pronoun = "them" if len(ignored) > 1 else "it"
        warnings.append(f"{' '.join(ignored)}: real workers ignore {pronoun}; add launcher=sim")
    return warnings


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
    if (pattern := modes.collective(config)) not in ("server", "ring"):
        reasons.append(f"cluster.network.collective={pattern}: real workers all-reduce as they do with ring")
    if config["cluster"]["network"]["requantize"]:
        reasons.append(f"{REQUANTIZE}=true: real workers do not quantize partial sums")
    return reasons


def _list_hardware_changes(config: Mapping[str, Any]) -> list[str]:
    """Return the overrides by which the cluster differs from its preset; the launcher warns of the preset itself."""
    name = config["cluster"]["name"]
    preset = read_defaults("cluster", name if name in descriptions("cluster") else "homogeneous")
    given = flat({"cluster": config["cluster"]})
    keys = [key for key, value in given.items() if key not in (*CHOICES, "cluster.name") and value != preset.get(key)]
    return Overrides({key: given[key] for key in keys}).to_args()

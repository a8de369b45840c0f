"""What a run has spent until each evaluation, in the costs that its commits decide.

Bytes are those that leave or enter a worker's machine, each message once, and uploaded bytes are those that leave one.
Updates are rounds where workers wait for each other, and single commits where they do not.
"""

from collections.abc import Mapping
from typing import Any

import numpy as np
import numpy.typing as npt

from distopt.metrics.convergence import sent_by
from distopt.metrics.tables import Table
from distopt.rules.modes import COLOCATED
from distopt.runs.summary import twice
from distopt.settings import flat

Array = npt.NDArray[np.float64]
Settings = Mapping[str, Any]


def count_bytes(evals: Table, commits: Table, info: Settings, config: Settings) -> dict[str, Array]:
    """Return the costs `bytes` and `bytes_up` at each evaluation."""
    return combine_bytes(sent_by(evals, commits, "bytes_up"), sent_by(evals, commits, "bytes_down"), info, config)


def combine_bytes(sent: Array, received: Array, info: Settings, config: Settings) -> dict[str, Array]:
    """Return these costs from the bytes that all workers have sent and received."""
    if twice(info, config):  # more is sent while messages are under way, and more received when a worker returns
        between_workers = np.maximum(sent, received)
    elif info.get("peering"):  # the partner in a meeting sends the reply
        between_workers = sent + received
    elif _has_colocated_shards(info, config):  # what a worker exchanges with its own shard stays on its machine
        between_workers = (sent + received) * (info["workers"] - 1) / info["workers"]
    else:
        return {"bytes": sent + received, "bytes_up": sent}
    return {"bytes": between_workers, "bytes_up": between_workers}


def count_updates_per_round(commits: Table, optimizer: str) -> int:
    """Return how many updates make a round: one of each region, if the regions' servers have barriers."""
    if "region" not in commits or not len(commits["update"]):
        return 1
    updates = np.asarray(commits["update"])
    has_barriers = optimizer == "hierarchical" or len(np.unique(updates)) < len(updates)
    return len(np.unique(commits["region"])) if has_barriers else 1


def _has_colocated_shards(info: Settings, config: Settings) -> bool:
    """Return whether the workers' machines held the server. Real workers on a single node keep a single server."""
    modes = ("server", "shards") if info.get("launcher") == "sim" else ("shards",)
    return bool(flat(config).get(COLOCATED)) and info.get("mode", "server") in modes

"""What a launcher is, and which one a configuration chooses.

A launcher never asks which algorithm it runs. It promises: updates are serial; the commits of one update are ordered by
worker; a worker's parameters change only by its own steps and by `adopt`; batches, initial values and keys depend on
(seed, worker, step) alone. So a run is a pure function of (configuration, seed, commit order).
"""

from collections.abc import Mapping, Sequence
from importlib import import_module
from typing import Any, Protocol, cast

from distopt.records import Interrupted, Launch, Watch
from distopt.training.plan.experiment import Experiment

LAUNCHERS = {
    "sim": "distopt.launchers.sim",
    "replay": "distopt.launchers.replay",
    "ray": "distopt.launchers.ray.launch",
}


class Launcher(Protocol):
    """What the module of a launcher has."""

    CLOCK: str  # `wall`, or `virtual` if it trains in this process
    PLANS_ENGINE: bool  # whether `plan_engine` decides how it computes, so that it can train several runs at once

    def check(self, experiment: Experiment) -> list[str]:
        """Return warnings about an experiment; raises DistoptError if it cannot run."""

    def launch(self, experiments: Sequence[Experiment], watch: Watch, interrupted: Interrupted) -> Launch:
        """Train experiments that differ only in seed and hyperparameters; yield news, with the outcome of each."""


def load_launcher(config: Mapping[str, Any]) -> Launcher:
    """Return the launcher that a resolved configuration chooses, and import no other."""
    return cast(Launcher, import_module(LAUNCHERS[config["launcher"]["name"]]))


def is_virtual(config: Mapping[str, Any]) -> bool:
    """Return whether runs of a configuration train in this process, on a virtual clock."""
    return load_launcher(config).CLOCK == "virtual"

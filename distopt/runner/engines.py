"""What a sweep reads from the engine's plan, before it starts any run."""

from collections.abc import Mapping
from typing import Any

from distopt import config as configuration
from distopt.errors import DistoptError
from distopt.launchers.inprocess.engine_plan import EnginePlan, plan_engine
from distopt.launchers.interface import load_launcher
from distopt.runner.preparation import ensure_validated
from distopt.runs.checkpoint_plan import plan_checkpoints
from distopt.training import building


def preview_engine(config: Mapping[str, Any]) -> EnginePlan | None:
    """Return the plan for a run by itself; None unless it is simulated and can be built."""
    if not load_launcher(config).PLANS_ENGINE:
        return None
    try:
        return plan_engine([building.build(configuration.located(ensure_validated(config)))])
    except DistoptError:  # the run itself says what is wrong
        return None


def may_train_together(config: Mapping[str, Any]) -> bool:
    """Return whether a run's `group_size` can exceed 1, without building the run."""
    return load_launcher(config).PLANS_ENGINE and not plan_checkpoints(config).is_asked

"""The time that all runs of a comparison get, where time is ranked."""

from collections.abc import Mapping
from typing import Any

from distopt.errors import ConfigError
from distopt.schema import BUDGETS
from distopt.settings import changed
from distopt.training.building import outline


def can_span_seconds(config: Mapping[str, Any]) -> bool:
    """Return whether the schedule of a run works with `stop.seconds` as the only budget."""
    if config["schedule"]["name"] == "constant" or config["schedule"]["length"]:
        return True
    try:
        outline(changed(config, {**dict.fromkeys(BUDGETS), "stop.seconds": 1}))
    except ConfigError:
        return False
    return True


def round_limit(value: float) -> float:
    """Return a derived time or target with four digits."""
    return float(f"{value:.4g}")

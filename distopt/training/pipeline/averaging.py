"""An average of the center beside it, as `evaluate.average` asks for."""

from collections.abc import Mapping, Sequence
from typing import Any

from distopt.errors import ConfigError
from distopt.optimizers.parts.averaged import averaged
from distopt.records import AVERAGE, Metric
from distopt.rules import DistributedOptimizer
from distopt.training.pipeline.factories import Build, once


def with_average(
    config: Mapping[str, Any], optimizer: DistributedOptimizer, build: Build = once
) -> DistributedOptimizer:
    """Return the optimizer with an average of its center, if the configuration asks for one.

    Raises:
        ConfigError: that kind of average does not suit it.
    """
    settings = config["evaluate"]
    if (kind := settings.get("average")) is None:
        return optimizer
    try:
        return build(averaged, optimizer, kind, settings["decay"], config["workers"])
    except ValueError as error:
        raise ConfigError(f"evaluate.average={kind} optimizer={config['optimizer']['name']}: {error}") from None


def metrics_of(config: Mapping[str, Any], metrics: Sequence[Metric]) -> tuple[Metric, ...]:
    """Return what is measured of the average: the metrics of the center, with a prefix."""
    if config["evaluate"].get("average") is None:
        return ()
    return tuple(metric._replace(name=f"{AVERAGE}{metric.name}") for metric in metrics)

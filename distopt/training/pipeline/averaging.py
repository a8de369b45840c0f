"""An average of the center beside it, as `evaluate.average` asks for."""

from collections.abc import Sequence

from distopt.errors import ConfigError
from distopt.optimizers.parts.averaged import averaged
from distopt.records import AVERAGE, Metric
from distopt.rules import DistributedOptimizer
from distopt.training.pipeline.assembly import Assembly
from distopt.training.spec.recipe import MethodRecipe


def average_center(optimizer: DistributedOptimizer, assembly: Assembly) -> DistributedOptimizer:
    """Return the optimizer with an average of its center, if the recipe asks for one.

    Raises:
        ConfigError: that kind of average does not suit it.
    """
    recipe = assembly.recipe
    if recipe.average is None:
        return optimizer
    try:
        return assembly.build(averaged, optimizer, recipe.average.kind, recipe.average.decay, recipe.clients.total)
    except ValueError as error:
        raise ConfigError(
            f"evaluate.average={recipe.average.kind} optimizer={recipe.optimizer.name}: {error}"
        ) from None


def metrics_of(recipe: MethodRecipe, metrics: Sequence[Metric]) -> tuple[Metric, ...]:
    """Return what is measured of the average: the metrics of the center, with a prefix."""
    if recipe.average is None:
        return ()
    return tuple(metric._replace(name=f"{AVERAGE}{metric.name}") for metric in metrics)

"""An average of the center beside it, as `evaluate.average` asks for."""

from distopt.errors import ConfigError
from distopt.optimizers.parts.averaged import averaged
from distopt.rules import DistributedOptimizer
from distopt.training.pipeline.assembly import Assembly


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

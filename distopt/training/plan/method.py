"""How a run trains: the inner optimizer, the distributed optimizer and the schedule."""

from typing import NamedTuple

import optax

from distopt.optimizers.schedules import Schedule
from distopt.rules import DistributedOptimizer
from distopt.rules.peering import Peering
from distopt.training.pipeline.assembly import Rules


class Method(NamedTuple):
    """The rules of a run, with all their wrappers."""

    local: optax.GradientTransformation  # the inner optimizer that workers run
    optimizer: DistributedOptimizer
    schedule: Schedule | None = None  # of the inner learning rate, where workers follow one; its clock is set
    peering: Peering | None = None  # how workers exchange with neighbours; None: they exchange with a server
    resets_on_pull: bool = False  # whether the inner optimizer starts afresh after every pull
    configured: Rules | None = None  # as they follow from the configuration; None while the run is being built

    @property
    def is_as_configured(self) -> bool:
        """Whether the configuration gives these rules, so that they can be built again with other numbers."""
        return (
            self.configured is not None
            and self.local is self.configured.local
            and self.optimizer is self.configured.optimizer
            and self.schedule is self.configured.schedule
        )

    @property
    def portions(self) -> int | None:
        """P where all workers train on P fixed portions of the data; None where each has its own shard."""
        passes = self.optimizer.worker.steps.passes
        return passes.portions if passes else None

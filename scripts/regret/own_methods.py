"""Methods as a user would write them, without search spaces, and copies whose default step size is 30 times off."""

import optax

from distopt.declarations import elementwise
from distopt.optimizers.diloco import diloco
from distopt.optimizers.parts import DELTA, additive, mean
from distopt.rules import BARRIER, DistributedOptimizer


def outer_adam(*, gain: float = 0.03) -> DistributedOptimizer:
    """Local steps and an outer Adam. Its step size is not named like one, and the inner rate has little effect."""
    outer = optax.chain(optax.scale_by_adam(b1=0.5, b2=0.95), optax.scale(gain))
    return DistributedOptimizer(DELTA, additive(elementwise(outer), mean), BARRIER)


def outer_adam_low(*, gain: float = 0.03 / 30) -> DistributedOptimizer:
    """`outer_adam` with a low default."""
    return outer_adam(gain=gain)


def diloco_high(*, learning_rate: float = 0.7 * 30, momentum: float = 0.9) -> DistributedOptimizer:
    """DiLoCo with a high default."""
    return diloco(learning_rate=learning_rate, momentum=momentum)

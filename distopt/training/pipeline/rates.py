"""Windows whose lengths follow the learning rate: `Planned.by_rate`, given the schedule of a run."""

from collections.abc import Callable
from functools import cache

import jax
import jax.numpy as jnp

from distopt import plugins
from distopt.errors import ConfigError
from distopt.optimizers.schedules import Clock, Schedule
from distopt.rules import DistributedOptimizer, Judged, Planned, WhenFree
from distopt.rules.windows import plan_of
from distopt.settings import whole
from distopt.system.files.untrusted import reason
from distopt.training.pipeline.assembly import Assembly

BLOCK = 1024  # steps whose learning rates are computed together

Rates = Callable[[int], float]


def size_windows_by_rate(optimizer: DistributedOptimizer, assembly: Assembly) -> DistributedOptimizer:
    """Return the optimizer whose plan knows the learning rates, if it asks for them; else the optimizer itself.

    Raises:
        ConfigError: the learning rate of a step is not known before training.
    """
    plan = plan_of(optimizer.worker.steps.until)
    if plan is None or plan.of_rate is None:
        return optimizer
    recipe = assembly.recipe
    schedule = assembly.worker_schedule
    named = recipe.optimizer.label
    if "learning_rate" not in recipe.local:
        raise ConfigError(
            f"{recipe.local.label}: {named} plans its windows by local.learning_rate, which "
            "this inner optimizer lacks; choose another one"
        )
    clock = assembly.source.clock
    if clock.unit != "steps":
        raise ConfigError(
            f"schedule.clock={clock.unit}: {named} plans its windows by the learning rate of each local step; set "
            "schedule.clock=steps"
        )
    length = schedule and (schedule.length or clock.reach) * clock.length_factor
    return assembly.build(_tell_rates, optimizer, named, recipe.local["learning_rate"], schedule, length)


def _tell_rates(
    optimizer: DistributedOptimizer, named: str, peak: float, schedule: Schedule | None, length: float
) -> DistributedOptimizer:
    steps = optimizer.worker.steps
    asked = plan_of(steps.until)
    assert asked is not None
    assert asked.of_rate is not None
    plan = _unroll(asked.of_rate, _tabulate(peak, schedule, length), named)
    until = steps.until._replace(plan=plan) if isinstance(steps.until, Judged | WhenFree) else plan
    return optimizer._replace(worker=optimizer.worker._replace(steps=steps._replace(until=until)))


def _tabulate(peak: float, schedule: Schedule | None, length: float) -> Rates:
    """Return the learning rate as a function of the local step, in Python's numbers."""
    if schedule is None:
        return lambda step: peak
    factors = jax.jit(jax.vmap(lambda now: schedule.factor(Clock(now, jnp.float32(1), jnp.float32(length)))))

    @cache
    def compute_block(block: int) -> list[float]:
        computed: list[float] = factors(jnp.arange(BLOCK, dtype=jnp.float32) + block * BLOCK).tolist()
        return computed

    return lambda step: peak * compute_block(step // BLOCK)[step % BLOCK]


def _unroll(length_at: Callable[[int, int, Rates], int], rates: Rates, named: str) -> Planned:
    """Return the plan in which each window begins where the one before it has ended."""
    ends: dict[tuple[int, int], int] = {}  # by λ and a window's number; threads would write the same values

    def choose_length(window: int, first_step: int) -> int:
        try:
            length = length_at(window, first_step, rates)
        except Exception as error:  # code of others may fail in any way
            failure = f"{reason(error)}{plugins.line_of(error)}"
            raise ConfigError(f"{named}: its plan fails at step {first_step}: {failure}") from error
        if not whole(1).accepts(length := min(length, window)):
            problem = f"its plan gives {length!r} steps at step {first_step}{plugins.line_of(length_at)}"
            raise ConfigError(f"{named}: {problem}; return an int of at least 1")
        return length

    def count_steps(window: int, sequence: int, speed: float) -> int:
        del speed
        known = sequence
        while known and (window, known) not in ends:
            known -= 1
        for number in range(known + 1, sequence + 1):
            first_step = ends.get((window, number - 1), 0)
            ends[window, number] = first_step + choose_length(window, first_step)
        return ends[window, sequence] - ends.get((window, sequence - 1), 0)

    return Planned(count_steps, at_step=choose_length)

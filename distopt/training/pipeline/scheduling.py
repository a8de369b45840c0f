"""An optimizer and its local method, made to follow the schedule of a configuration."""

import math
from collections.abc import Mapping
from typing import Any

import optax

from distopt import optimizers
from distopt.errors import ConfigError
from distopt.optimizers import local, schedules
from distopt.optimizers.parts import scheduled
from distopt.optimizers.schedules import Schedule
from distopt.rules import DistributedOptimizer
from distopt.rules.layout import NO_LAYOUT, Layout
from distopt.rules.pacing import Pacing
from distopt.rules.windows import depends_on_speed
from distopt.training.pipeline.factories import Build, once, rules_of

Followed = tuple[optax.GradientTransformation, DistributedOptimizer, Schedule | None]


def apply_schedule(
    config: Mapping[str, Any],
    method: optax.GradientTransformation,
    optimizer: DistributedOptimizer,
    reach: Mapping[str, float],
    build: Build = once,
    layout: Layout = NO_LAYOUT,
    steps_per_update: int | None = None,
    commit_pacing: Pacing | None = None,
) -> Followed:
    """Return what workers run, the rules, and the schedule where workers follow one.

    Args:
        config: of the experiment.
        method: the local method, without a schedule.
        optimizer: the rules, without a schedule.
        reach: how far each clock gets in the budgets.
        build: how parts are made.
        layout: of the model's parameters.
        steps_per_update: see `Budget.steps_per_update`.
        commit_pacing: see `Budget.commit_pacing`.

    Raises:
        ConfigError: a schedule that does not suit the optimizer, or is longer than the budget.
    """
    schedule = build(schedules.build, config["schedule"])
    if schedule is None:
        return optimizer.local or method, optimizer, None
    if local.paired(method):
        raise ConfigError(
            f"schedule={config['schedule']['name']} local={config['local']['name']}: it is schedule-free; "
            "set schedule=constant, and local.warmup for a warm-up"
        )
    named = f"optimizer={config['optimizer']['name']}"
    plain = optimizers.build(config["optimizer"], method, config["workers"]).worker  # without a compression
    at_server = plain.steps.takes == "gradients" or plain.sends == "gradient"
    clock = schedule.clock or ("updates" if at_server else "steps")
    if at_server and clock != "updates":
        raise ConfigError(f"schedule.clock={clock}: {named} takes its steps at the server; set schedule.clock=updates")
    if (
        clock == "updates"
        and not schedule.length
        and reach["steps"] < math.inf
        and steps_per_update is None
        and depends_on_speed(optimizer.worker.steps.until, config["optimizer"]["window"])
    ):
        raise ConfigError(
            f"schedule.clock=updates: {named} gives slower workers shorter windows, so that the number of updates is "
            "not known beforehand; set schedule.clock=steps, or schedule.length"
        )
    length = _length(schedule, clock, reach[clock])
    try:
        if clock == "updates":
            rate = _server_rate(config) if at_server else 1.0
            moved = build(scheduled.moved, optimizer, schedule, length, rate, steps_per_update, commit_pacing)
            return optimizer.local or method, moved, None
        method = build(local.build, config["local"], True, layout, config["release"])
        rules = build(optimizers.from_config, rules_of(config), method, layout)
        rules = build(scheduled.counted, rules) if clock == "samples" else rules
    except ValueError as error:
        raise ConfigError(f"schedule.clock={clock} {named}: {error}") from None
    if rules.local and config["local"]["name"] == local.OWN:
        return build(local.with_factor, rules.local), rules, schedule._replace(clock=clock)
    return rules.local or method, rules, schedule._replace(clock=clock)


def _server_rate(config: Mapping[str, Any]) -> Any:
    """Return the learning rate of the steps at the server; 1 if it is unknown, so that the factor is recorded."""
    server = config["optimizer"].get("server")
    return (server if isinstance(server, Mapping) else config["local"]).get("learning_rate", 1.0)


def _length(schedule: Schedule, clock: str, budget: float) -> float:
    """Return T of a schedule on a clock.

    Raises:
        ConfigError: it has none, or one beyond the budget, or its parts are longer.
    """
    if clock == "share" and budget == math.inf:
        raise ConfigError("schedule.clock=share: there is no budget to have a share of; set epochs, steps or tokens")
    length = schedule.length or budget
    if length == math.inf:
        raise ConfigError(
            f"schedule.length=null: nothing says how long the schedule is; set it in {clock}, or set a budget (epochs, "
            "steps or tokens)"
        )
    if problems := schedules.unfit(schedule, clock, length, budget):
        raise ConfigError(problems)
    return length

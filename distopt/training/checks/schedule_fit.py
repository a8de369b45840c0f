"""Checks for a schedule that ends before its run or after it. With a stop criterion, only the run shows that."""

import math
from collections.abc import Iterable, Mapping
from typing import Any

from distopt.errors import ConfigError
from distopt.optimizers import schedules
from distopt.optimizers.schedules import Clock, Schedule
from distopt.records import Row
from distopt.rules.windows import Judged, WhenFree, depends_on_speed
from distopt.training.plan.experiment import Experiment

TOLERANCE = 0.1  # of the peak learning rate, by which the last one may differ from the schedule's final one


def require_known_updates(experiment: Experiment) -> None:
    """Raise ConfigError if a schedule spans a number of updates that depends on the workers' speeds."""
    recipe, budget = experiment.spec.recipe, experiment.budget
    spans_updates = experiment.clock.unit == "updates" and not recipe.schedule["length"]
    if spans_updates and budget.own_limits.limited and depends_on_speed(budget.until, budget.window):
        raise ConfigError(
            f"schedule.clock=updates: optimizer={recipe.optimizer.name} gives slower workers shorter windows, so that "
            "the number of updates is not known beforehand; set schedule.clock=steps, or schedule.length"
        )


def warn_of_short_schedule(experiment: Experiment) -> list[str]:
    """Return warnings of a schedule that may not end with its budget, or whose durations outages leave no room for."""
    settings, clock, budget = experiment.spec.recipe.schedule, experiment.clock, experiment.budget
    if (schedule := schedules.build(settings)) is None:
        return []
    warnings = [] if experiment.spec.limits.stop.is_set else _warn_of_rate_zero(settings, schedule, clock.reach)
    length = max(1, clock.length)
    if clock.length_factor < 1 and (problems := schedules.unfit(schedule, clock.unit, length, length)):
        warnings.append(f"{problems[0]} with these outages; shorten the durations, or give them as shares")
    drops_commits = budget.synchrony.max_staleness is not None and budget.synchrony.quorum < budget.workers
    sizes_vary = (budget.synchrony.grace or isinstance(budget.until, Judged | WhenFree)) and not budget.is_shared
    if clock.unit == "updates" and budget.limited and not schedule.length and (drops_commits or sizes_vary):
        warnings.append(
            "schedule.clock=updates: how many updates there will be is not known beforehand, so the schedule may end "
            "too early, or not at all; set schedule.length"
        )
    return warnings


def _warn_of_rate_zero(settings: Mapping[str, Any], schedule: Schedule, end: float) -> list[str]:
    """Return a warning if a schedule is over, at the learning rate 0, before its clock gets to an end."""
    length = schedule.length
    if not length or end <= length or schedule.factor(Clock(length, 1.0, length)) > 1e-6:
        return []
    remedy = "raise schedule.length" + ", or set schedule.final above 0" * ("final" in settings)
    return [
        f"schedule.length={length:g}: the learning rate is 0 from there on, so the rest of the budget trains nothing; "
        f"in a new run, {remedy}"
    ]


class ScheduleWatch:
    """Reads the position in the schedule from a run's commits, and compares the last one with the schedule's end."""

    def __init__(self, experiment: Experiment) -> None:
        self._experiment = experiment
        self._positions: dict[int, float] = {}  # at which each worker's latest window began
        self._furthest = 0.0  # of these
        self._reached: float | None = None  # the end of that window, if it is as long as its worker's previous one

    def read_commits(self, rows: Iterable[Row]) -> None:
        """Take the next commits."""
        for row in rows if self._experiment.spec.recipe.is_scheduled else ():
            position = row.get("clock")
            if position is None or not math.isfinite(position):
                continue
            previous = self._positions.get(row["worker"])
            self._positions[row["worker"]] = position
            if previous is not None and position > self._furthest:
                self._furthest = position
                self._reached = position + (position - previous)

    def list_warnings(self) -> list[str]:
        """Return a warning if a finished run has not completed its schedule, or has outlasted it."""
        settings, clock = self._experiment.spec.recipe.schedule, self._experiment.clock
        if self._reached is None or (schedule := schedules.build(settings)) is None:
            return []
        if clock.is_open and not schedules.depends_on_length(settings):  # it has no end to fall short of
            return self._warn_of_warmup(schedule, self._reached)
        length, outage_factor = clock.length, 1.0 if clock.is_open else clock.length_factor
        last, final = (float(schedule.factor(Clock(now, 0.0, length))) for now in (self._reached, length))
        if self._reached < schedules.measure_warmup(schedule, length):
            finding = "in the warm-up"
        elif abs(last - final) > TOLERANCE:
            finding = f"at {last:.2g} of the peak learning rate instead of {final:.2g}"
        else:
            has_stop = self._experiment.spec.limits.stop.is_set
            return _warn_of_rate_zero(settings, schedule, self._furthest / outage_factor) if has_stop else []
        remedy = f"set schedule.length={self._reached / outage_factor:.6g}"
        if schedules.unfit(schedule, clock.unit, self._reached, self._reached):
            remedy = f"shorten its durations to fit into {self._reached:.6g} {clock.unit}"
        return [
            f"{settings.label}: the run ended after {self._reached / length:.0%} of the schedule, {finding}; to "
            f"complete it in such a run, {remedy}"
        ]

    def _warn_of_warmup(self, schedule: Schedule, reached: float) -> list[str]:
        settings, clock = self._experiment.spec.recipe.schedule, self._experiment.clock
        if reached >= schedules.measure_warmup(schedule, clock.length):
            return []
        return [f"{settings.label}: the run ended in the warm-up, after {reached:.6g} {clock.unit}; shorten it"]

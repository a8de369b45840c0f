"""A worker's position in its learning-rate schedule."""

from collections.abc import Mapping
from functools import cached_property
from typing import Any

import numpy as np

from distopt.compat.corrections import CLIENT_CLOCK
from distopt.optimizers.schedules import Clock, Schedule
from distopt.training.plan.budget import UNLIMITED, Budget


class ScheduleClock:
    """Turns a worker's place in its budget into its position in a schedule."""

    def __init__(self, schedule: Schedule, budget: Budget, config: Mapping[str, Any]) -> None:
        self._schedule = schedule
        self._budget = budget
        self._config = config

    def read(self, worker: int, step: int, number: int = 0) -> Clock:
        """Return the clock at a worker's window `number`, which begins at a local step.

        With local epochs the default clock follows the rounds, so that small and large clients pass through the same
        learning rates in each.
        """
        budget = self._budget
        unit = self._schedule.clock
        now = float(step)
        pace = 1.0
        if unit == "samples":  # the worker adds the samples that its center has seen
            now = 0
            pace = budget.workers * budget.batch_size
        elif budget.cohorts and budget.cohorts.windows is not None and self._follows_rounds:
            total = 1 if unit == "share" else budget.steps.max()
            round_length = total / budget.cohorts.rounds if budget.limited else budget.window
            now = number * round_length
            pace = round_length / budget.count_window_steps(worker, number + 1, UNLIMITED)
        elif unit == "share":
            now = step / budget.steps[worker]
            pace = 1 / budget.steps[worker]
        return Clock(np.float32(now), np.float32(pace), np.float32(self._length))

    @cached_property
    def _length(self) -> float:
        return self._schedule.length or self._budget.reach[str(self._schedule.clock)]

    @property
    def _follows_rounds(self) -> bool:
        """Whether the clock of local epochs follows the rounds. A sampled client has no steps of its own."""
        if self._config["schedule"]["clock"] is None:
            return not self._config["clients"]["legacy"]
        return self._budget.clients > self._budget.workers and CLIENT_CLOCK.is_in(self._config["release"])

"""When and where a run takes checkpoints."""

import time
from collections.abc import Mapping
from typing import Any, NamedTuple

FOLDER = "checkpoints"
AUTO = "auto"  # the default of `checkpoint.seconds`
AUTO_SECONDS = 600.0


class CheckpointPlan(NamedTuple):
    """The intervals between a run's checkpoints; None: not used."""

    every: int | None = None  # updates
    seconds: float | None = None
    #: whether the user has set one. Otherwise they serve only to continue a run that is cut off: they decide nothing
    #: about how it is carried out, take no time on its clock, and are removed when it finishes
    is_asked: bool = False

    @property
    def is_on(self) -> bool:
        """Whether the run takes checkpoints, at these intervals and when it is stopped."""
        return self.every is not None or self.seconds is not None

    @property
    def is_automatic(self) -> bool:
        """Whether it takes them although the user has asked for none."""
        return self.is_on and not self.is_asked


def plan_checkpoints(config: Mapping[str, Any]) -> CheckpointPlan:
    """Return the plan of a configuration. A replay takes none unasked, since its engines may hold unsaved shards."""
    every, seconds = config["checkpoint"]["every"], config["checkpoint"]["seconds"]
    is_asked = every is not None or seconds not in (None, AUTO)
    if seconds == AUTO:
        seconds = None if config["launcher"]["name"] == "replay" else AUTO_SECONDS
    return CheckpointPlan(every, seconds, is_asked)


class Due:
    """Says when the next checkpoint is due: after the first of a plan's intervals since the last one."""

    def __init__(self, plan: CheckpointPlan, update: int = 0) -> None:
        self._plan = plan
        self._update, self._since = update, time.monotonic()

    def __call__(self, update: int, stopping: bool = False) -> bool:
        """Return whether one is due after an update; a run that has checkpoints takes one when it is `stopping`."""
        every, seconds, _ = self._plan
        if update <= self._update:
            return False
        if stopping and self._plan.is_on:
            return True
        is_late = seconds is not None and time.monotonic() - self._since >= seconds
        return is_late or (every is not None and update - self._update >= every)

    def taken(self, update: int) -> None:
        """Note that one was taken after an update."""
        self._update, self._since = update, time.monotonic()

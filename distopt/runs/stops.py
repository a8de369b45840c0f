"""Why training ended. Code branches on the `Cause`; `run.json` stores the status and the reason in words."""

from enum import Enum, auto
from typing import Any, NamedTuple

import numpy as np

from distopt.errors import is_lack_of_memory
from distopt.records import Outcome
from distopt.system import model_errors

OWN_FAILURE = "own_failure"  # the key of `Stop.is_own` in `run.json`


class Cause(Enum):
    """What ends training."""

    BUDGET = auto()  # the workers have taken their local steps
    UPDATES = auto()
    SECONDS = auto()
    TARGET = auto()
    DEADLINE = auto()
    STALL = auto()  # nobody can train any more, although steps are left
    SIGNAL = auto()  # the user or a scheduler asked for an orderly end
    ABORT = auto()  # a KeyboardInterrupt, which waits for nothing
    DIVERGENCE = auto()
    FAILURE = auto()


STATUSES = {
    Cause.BUDGET: "done",
    Cause.STALL: "stopped",
    Cause.UPDATES: "stopped",
    Cause.SECONDS: "stopped",
    Cause.TARGET: "stopped",
    Cause.DEADLINE: "stopped",
    Cause.SIGNAL: "interrupted",
    Cause.ABORT: "interrupted",
    Cause.DIVERGENCE: "diverged",
    Cause.FAILURE: "failed",
}
#: the settings that stop a run; its stored reason then begins with `KEY=VALUE`
CAUSES_BY_SETTING = {
    "stop.updates": Cause.UPDATES,
    "stop.seconds": Cause.SECONDS,
    "stop.accuracy": Cause.TARGET,
    "stop.loss": Cause.TARGET,
    "stop.target": Cause.TARGET,
    "stop.deadline": Cause.DEADLINE,
}


class Stop(NamedTuple):
    """The end of training."""

    cause: Cause
    reason: str | None = None  # for people
    setting: str | None = None  # that ended it, with its value, such as `stop.updates=50`
    is_own: bool = False  # a failure is known to follow from the configuration, so it would recur

    @classmethod
    def at_setting(cls, key: str, value: float, event: str) -> "Stop":
        """Return the stop by one of `CAUSES_BY_SETTING`, with a reason such as `stop.updates=50 reached`."""
        setting = f"{key}={value}"
        return cls(CAUSES_BY_SETTING[key], f"{setting} {event}", setting)

    @property
    def status(self) -> str:
        """The status that `run.json` gets."""
        return STATUSES[self.cause]

    @property
    def is_by_budget(self) -> bool:
        """Whether a larger budget would have let training continue."""
        return self.cause in (Cause.BUDGET, Cause.UPDATES, Cause.SECONDS)

    @property
    def is_by_machine(self) -> bool:
        """Whether a process, a node, memory or a file system failed, which says nothing about the settings.

        That holds for every failure that is not known to be the configuration's own. A lack of memory and an error of
        the user's model cross compiled programs and processes only as text.
        """
        if self.cause is not Cause.FAILURE:
            return False
        reason = self.reason or ""
        return is_lack_of_memory(reason) or not (self.is_own or model_errors.RAISED in reason)

    def make_outcome(
        self, center: dict[str, np.ndarray] | None = None, details: dict[str, Any] | None = None
    ) -> Outcome:
        """Return the outcome of a run that ended this way."""
        own = {OWN_FAILURE: True} if self.is_own else {}
        return Outcome(self.status, self.reason, center, (details or {}) | own)


DONE = Stop(Cause.BUDGET)
SIGNALLED = Stop(Cause.SIGNAL, "stopped by a signal")
SIGNALLED_EARLY = Stop(Cause.SIGNAL, "before training began")
ABORTED = Stop(Cause.ABORT, "aborted")


def read_stop(status: str, reason: str | None, *, is_own: bool = False) -> Stop | None:
    """Return the stop that a stored status and reason record; None while the run is running."""
    setting = (reason or "").partition(" ")[0]
    key = setting.partition("=")[0]
    if status == "stopped" and key in CAUSES_BY_SETTING:
        return Stop(CAUSES_BY_SETTING[key], reason, setting)
    if (status, reason) == (ABORTED.status, ABORTED.reason):
        return ABORTED
    for cause in (Cause.BUDGET, Cause.STALL, Cause.SIGNAL, Cause.DIVERGENCE, Cause.FAILURE):
        if STATUSES[cause] == status:
            return Stop(cause, reason, is_own=is_own)
    return None

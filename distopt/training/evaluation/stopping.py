"""The stop policy of both training loops: what the group `stop` or a shared budget ends a run for."""

from collections.abc import Sequence

from distopt.records import Row
from distopt.runs.stops import DONE, Stop
from distopt.training.plan.evaluations import Goal
from distopt.training.spec.limits import StopCriteria

OVERRUN = 0.05  # share of `stop.seconds` by which the exchanges of the last update may exceed it


class StopPolicy:
    """Says whether an update or an evaluation ends a run.

    The loop in one process asks about both. On Ray, the server asks about updates and the driver about evaluations.

    Args:
        criteria: of the group `stop`.
        goals: its targets, for whoever asks about evaluations.
        shared_steps: see `Budget.shared_steps`.
    """

    def __init__(self, criteria: StopCriteria, goals: Sequence[Goal] = (), shared_steps: int | None = None) -> None:
        self.shared_steps = shared_steps
        self.max_updates = criteria.updates
        self.max_seconds = criteria.seconds
        self.goals = goals
        self.held_since: float | None = None  # from when every evaluation has met a target; checkpoints keep it
        self._hold: float = criteria.hold or 1
        self._deadline = criteria.deadline

    def check_update(self, update: int, time_s: float, used_steps: int = 0) -> Stop | None:
        """Return the stop if an update reaches `stop.updates` or `stop.seconds`, or uses up a shared budget."""
        if self.max_updates is not None and update >= self.max_updates:
            return Stop.at_setting("stop.updates", self.max_updates, "reached")
        if self.max_seconds is not None and time_s >= self.max_seconds:
            return Stop.at_setting("stop.seconds", self.max_seconds, "reached")
        if self.shared_steps is not None and used_steps >= self.shared_steps:
            return DONE
        return None

    def check_delay(self, began_s: float) -> Stop | None:
        """Return the stop before an update if an outage has delayed the start of its windows beyond `stop.seconds`."""
        if self.max_seconds is not None and began_s > (1 + OVERRUN) * self.max_seconds:
            return Stop.at_setting("stop.seconds", self.max_seconds, "reached while workers were absent")
        return None

    def check_evaluation(self, rows: Sequence[Row]) -> Stop | None:
        """Take the next evaluation; return the stop if a target has held long enough, or the deadline has passed."""
        row = rows[-1]  # of the validation set, or of the only split
        time_s = row["time_s"]
        goal = self._find_met_goal(row)
        if goal is None:
            self.held_since = None
            if self._deadline is not None and time_s >= self._deadline:
                return Stop.at_setting("stop.deadline", self._deadline, "passed without the target")
            return None
        if self.held_since is None:
            self.held_since = float(time_s)
        if time_s < self._hold * self.held_since:
            return None
        metric = goal.metric
        event = f"reached: {row['split']} {metric.name} {row[metric.name]:{metric.format}}"
        if self._hold > 1:
            event += f", held since {self.held_since:.4g} s"
        return Stop.at_setting(goal.key, goal.target, event)

    def may_stop(self, time_s: float, unknown_since: float) -> bool:
        """Return whether an evaluation could end the run, whatever it and those from `unknown_since` on will show."""
        if self._deadline is not None and time_s >= self._deadline:
            return True
        earliest = unknown_since if self.held_since is None else self.held_since
        return bool(self.goals) and time_s >= self._hold * earliest

    def _find_met_goal(self, row: Row) -> Goal | None:
        for goal in self.goals:
            if goal.metric.sign * row[goal.metric.name] <= goal.metric.sign * goal.target:
                return goal
        return None

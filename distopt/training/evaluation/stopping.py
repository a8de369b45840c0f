"""The stop policy of both training loops: what the group `stop` ends a run for."""

from collections.abc import Mapping, Sequence
from typing import Any

from distopt.records import Row
from distopt.runs.stops import Stop
from distopt.training.plan.evaluations import Goal


class StopPolicy:
    """Says whether an update or an evaluation ends a run.

    The loop in one process asks about both. On Ray, the server asks about updates and the driver about evaluations.

    Args:
        settings: the group `stop`.
        goals: its targets, for whoever asks about evaluations.
    """

    def __init__(self, settings: Mapping[str, Any], goals: Sequence[Goal] = ()) -> None:
        self.max_updates: int | None = settings.get("updates")
        self.max_seconds: float | None = settings.get("seconds")
        self.goals = goals
        self.held_since: float | None = None  # from when every evaluation has met a target; checkpoints keep it
        self._hold: float = settings.get("hold") or 1
        self._deadline: float | None = settings.get("deadline")

    def check_update(self, update: int, time_s: float) -> Stop | None:
        """Return the stop if an update reaches `stop.updates` or `stop.seconds`."""
        if self.max_updates is not None and update >= self.max_updates:
            return Stop.at_setting("stop.updates", self.max_updates, "reached")
        if self.max_seconds is not None and time_s >= self.max_seconds:
            return Stop.at_setting("stop.seconds", self.max_seconds, "reached")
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

    def _find_met_goal(self, row: Row) -> Goal | None:
        for goal in self.goals:
            if goal.metric.sign * row[goal.metric.name] <= goal.metric.sign * goal.target:
                return goal
        return None

"""Early stopping by evaluations: a target that has held long enough, or a deadline without one."""

from typing import Any

from distopt.training.evaluation.evaluator import reached
from distopt.training.plan.experiment import Experiment

DEADLINE = "stop.deadline"


class Targets:
    """Follows the evaluations of a run, and says when its `stop` settings end it."""

    def __init__(self, experiment: Experiment) -> None:
        stop = experiment.config["stop"]
        self._goals, self._hold, self._deadline = experiment.goals, stop["hold"] or 1, stop["deadline"]
        self.since: float | None = None  # the time from which every evaluation has met a target

    def __bool__(self) -> bool:
        return bool(self._goals)

    def ends(self, rows: list[dict[str, Any]]) -> str | None:
        """Return why the run ends with an evaluation, or None."""
        now = rows[-1]["time_s"]
        if told := reached(self._goals, rows):
            self.since = since = now if self.since is None else self.since
            held = f", held since {since:.4g} s" if self._hold > 1 else ""
            return told + held if now >= self._hold * since else None
        self.since = None
        if self._deadline is not None and now >= self._deadline:
            return f"{DEADLINE}={self._deadline} passed without the target"
        return None

"""Which updates are evaluated: evenly spaced over the budget of updates or of seconds, whichever runs out faster."""

from collections.abc import Iterable
from itertools import islice
from math import log


class Cadence:
    """Marks an update for evaluation whenever max(⌊update / every⌋, ⌊time / seconds⌋) grows.

    The first question about an update decides, so that processes which reach it at different times get one answer.

    Args:
        every: updates between evaluations; None: only the time counts.
        seconds: on the run's clock between evaluations; None: only updates count.
        growth: the times of evaluations are `seconds` times its powers instead; None: multiples of `seconds`.
    """

    def __init__(self, every: int | None, seconds: float | None = None, growth: float | None = None) -> None:
        self._every, self._seconds, self._growth = every, seconds, growth
        self._decided = self._passed = 0  # the last update asked about, and the intervals up to it
        self._marked = {0: None}  # an ordered set

    def resume(self, update: int, time_s: float, evaluated: int) -> None:
        """Continue after the update of a checkpoint; `evaluated` is the last update with an evaluation."""
        self._decided, self._passed, self._marked = update, self.count_intervals(update, time_s), {evaluated: None}

    def due(self, update: int, time_s: float) -> bool:
        """Return whether an update is evaluated."""
        if update > self._decided:
            self._decided = update
            if (passed := self.count_intervals(update, time_s)) > self._passed:
                self._passed = passed
                self.mark([update])
        return update in self._marked

    def mark(self, updates: Iterable[int]) -> None:
        """Evaluate these updates, as another process has decided."""
        self._marked |= dict.fromkeys(updates)

    def latest(self, count: int) -> list[int]:
        """Return the updates that were marked last."""
        return list(islice(reversed(self._marked), count))

    def count_intervals(self, update: int, time_s: float) -> int:
        """Return how many intervals between evaluations have passed by an update."""
        passed = time_s / self._seconds if self._seconds else 0
        if self._growth and passed >= 1:
            passed = 1 + log(passed, self._growth)
        return max(update // self._every if self._every else 0, int(passed))

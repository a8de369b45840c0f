"""Rounds that workers may miss. Their windows follow the progress of all workers, not each one's own.

No JAX: cluster models read it.
"""

from typing import NamedTuple

from distopt.rules import windows
from distopt.training.schedule.clock import ScheduleClock
from distopt.training.schedule.progress import Progress


class Attendance(NamedTuple):
    """What is known beforehand of a barrier or quorum whose rounds may lack workers."""

    first_round_size: int
    cuts_last_round: bool = False  # whether windows end where they use up a shared budget

    def plan_window(
        self, until: windows.Until, window: int, speed: float, progress: Progress, clock: ScheduleClock
    ) -> int:
        """Return the local steps of a window in the next round, before any budget cuts it."""
        plan = windows.plan_of(until)
        if plan and plan.at_step and clock.pacing:  # all workers are at one step
            position, _ = clock.read(progress)
            return plan.at_step(window, int(position))
        return windows.length(until, window, progress.updates + 1, speed, window)

    def cut_window(self, steps: int, progress: Progress, total: int | None, round_steps: int | None = None) -> int:
        """Return a window's share of what remains of a shared budget of `total` steps, rounded up.

        `round_steps` are planned for all windows of its round; by default there are as many as in the last one. If no
        steps remain, the run is over and the window is never committed.
        """
        if round_steps is None:
            round_steps = steps * (progress.round_size or self.first_round_size)
        remaining = total - progress.used_steps if total and self.cuts_last_round else 0
        return -(-steps * remaining // round_steps) if 0 < remaining < round_steps else steps

"""What a server records during training: rows of commits and events, snapshots, and the time on its clock."""

import time

from distopt.launchers.ray.control.snapshots import Snapshots
from distopt.launchers.ray.protocol import JournalPosition, Report
from distopt.records import Row
from distopt.rules import Params
from distopt.runs.stops import Stop
from distopt.training.plan.cadence import Cadence


class Journal:
    """Keeps rows until their reader has confirmed them, so that a repeated request gets them again.

    Args:
        excludes_pauses: whether the time for which a checkpoint holds up the workers is taken off the clock.
    """

    def __init__(self, *, excludes_pauses: bool = False) -> None:
        self.events: list[Row] = []
        self.snapshots = Snapshots()
        self.cadence = Cadence(None)  # says which updates get a snapshot
        self.update_time_s = 0.0  # of the last update
        self.samples = 0  # of all recorded commits
        self.checkpoint_s = 0.0  # of the clock, for which checkpoints have held up the updates
        self.exchanges = 0  # retries included
        self._commits: list[Row] = []  # that are not confirmed
        self._confirmed = 0
        self._clock_origin: float | None = None
        self._excludes_pauses = excludes_pauses
        self._paused_at_s: float | None = None
        self._pause_s = 0.0  # of the last pause that was taken off the clock
        self._deductions: dict[int, list[float]] = {}  # by worker, from the exchanges of its commits since then

    def start_clock(self, delay_s: float = 0.0) -> None:
        """Let the clock run after a delay, from the time of the last update: 0, unless a checkpoint was restored."""
        self._clock_origin = time.perf_counter() + delay_s - self.update_time_s

    def read_clock(self) -> float:
        """Return the seconds since training began. Until `start_clock`, the clock stands still."""
        if self._clock_origin is None:
            return self.update_time_s
        return max(self.update_time_s, time.perf_counter() - self._clock_origin)

    def begin_pause(self) -> None:
        """Note that a checkpoint holds up a worker."""
        if self._excludes_pauses and self._paused_at_s is None:
            self._paused_at_s = self.read_clock()

    def end_pause(self) -> None:
        """Set the clock back to where the pause began, or to the last update since."""
        if self._paused_at_s is None or self._clock_origin is None:
            return
        self._pause_s = self.read_clock() - max(self._paused_at_s, self.update_time_s)
        self._clock_origin += self._pause_s
        self._paused_at_s = None
        self._deductions = {}

    def deduct_pause(self, row: Row) -> Row:
        """Return a commit's row without the last pause in `exchange_s`; one of a worker's next two rows has it."""
        if not self._pause_s:
            return row
        deductions = self._deductions.setdefault(row["worker"], [])
        if len(deductions) == 2:
            return row
        deductions.append(min(row["exchange_s"], self._pause_s - sum(deductions)))
        return row | {"exchange_s": row["exchange_s"] - deductions[-1]}

    @property
    def position(self) -> JournalPosition:
        """The position after all rows so far."""
        return JournalPosition(self._confirmed + len(self._commits), len(self.events))

    def add_commits(self, rows: list[Row]) -> None:
        """Append rows of commits."""
        self._commits += rows

    def add_snapshot(self, update: int, center: Params) -> None:
        """Keep the center after the last update for evaluation."""
        self.snapshots.add(update, self.update_time_s, self.samples, center)

    def make_report(self, start: JournalPosition, stop: Stop | None, end: JournalPosition | None = None) -> Report:
        """Drop the commits before `start`, and return the rows from there to `end`, by default to the last one."""
        self.snapshots.release()
        del self._commits[: start.commits - self._confirmed]
        self._confirmed = start.commits
        end = end or self.position
        # Slices are copies, as they must be: Ray pickles them in another thread while further commits arrive.
        commits = self._commits[: end.commits - start.commits]
        return Report(commits, self.events[start.events : end.events], end, len(self.snapshots), stop)

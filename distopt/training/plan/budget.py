"""How much a run trains: each worker's local steps, and the windows and updates that these give."""

import math
from typing import NamedTuple

import numpy as np

from distopt.optimizers.schedules import CLOCKS
from distopt.rules import windows
from distopt.rules.synchrony import Synchrony
from distopt.rules.windows import Judged, Until, WhenFree
from distopt.training.plan.cohorts import Cohorts

UNLIMITED = 2**31 - 1  # local steps of a worker that no budget limits


class Budget(NamedTuple):
    """The local steps of all workers, and how they are cut into windows and joined into updates."""

    steps: np.ndarray  # of each worker, int64, shape (n,)
    window: int  # λ
    batch_size: int
    max_updates: int | None  # `stop.updates`
    until: Until  # what ends a window of the method before λ steps
    synchrony: Synchrony  # when the method's commits make an update
    cohorts: Cohorts | None = None  # the client of each worker in each round, with sampling or local epochs
    shares: np.ndarray | None = None  # pₖ of each client, where they are sampled or weighted
    speeds: tuple[float, ...] = ()  # of each worker relative to the fastest, in (0, 1]; (): not known, taken as 1

    @property
    def workers(self) -> int:
        """n, the workers that really train."""
        return len(self.steps)

    @property
    def clients(self) -> int:
        """The number of clients, each with a shard; without sampling every worker is one."""
        return self.cohorts.clients if self.cohorts else self.workers

    @property
    def limited(self) -> bool:
        """Whether the local steps end the run."""
        return bool(self.steps.max() < UNLIMITED)

    @property
    def counts_rounds(self) -> bool:
        """Whether the budget is in rounds, since the commit order draws clients whose local epochs are not known."""
        return bool(self.cohorts and self.cohorts.drawn and self.cohorts.windows is not None)

    @property
    def windows(self) -> list[int]:
        """The number of windows of each worker; the fewest possible where windows may end early."""
        if self.cohorts and self.cohorts.windows is not None:
            return [self.cohorts.rounds] * self.workers
        until = self.until if self.limited else None  # else there is no end to count up to
        counts = []
        for worker, steps in enumerate(self.steps.tolist()):
            counts.append(windows.count(until, self.window, self.read_speed(worker), steps))
        return counts

    def count_window_steps(self, worker: int, sequence: int, remaining: int) -> int:
        """Return the local steps of a worker's window number `sequence`, at most `remaining`."""
        if self.cohorts and self.cohorts.windows is not None:
            client = self.cohorts.client(worker, sequence - 1)
            return min(int(self.cohorts.windows[client]), remaining)
        return windows.length(self.until, self.window, sequence, self.read_speed(worker), remaining)

    def read_speed(self, worker: int) -> float:
        """Return a worker's local steps per second relative to the fastest worker's, in (0, 1]."""
        return self.speeds[worker] if self.speeds else 1.0

    @property
    def quorum(self) -> int:
        """The commits per update while every worker is active."""
        return self.synchrony.quorums(self.workers)[-1]

    @property
    def expected_updates(self) -> int | None:
        """The number of updates that the budget allows; None if only the run will show it."""
        if not self.limited or isinstance(self.until, Judged | WhenFree):
            return self.max_updates
        updates = self._count_updates()
        return min(updates, self.max_updates or updates)

    @property
    def reach(self) -> dict[str, float]:
        """How far each clock of a schedule gets; infinite if nothing limits it."""
        if not self.limited:
            return dict.fromkeys(CLOCKS, math.inf) | {"updates": self.max_updates or math.inf}
        return {
            "steps": int(self.steps.max()),
            "share": 1,
            "samples": int(self.steps.sum()) * self.batch_size,
            "updates": self._count_updates(),
        }

    def _count_updates(self) -> int:
        """Return the number of updates that the local steps are enough for."""
        if self.synchrony.whole:
            return sorted(self.windows)[-self.quorum]
        windows_by_group: dict[int, list[int]] = {}
        for worker, count in enumerate(self.windows):
            group = self.synchrony.group_of(worker, self.workers)
            windows_by_group.setdefault(group, []).append(count)
        updates = 0
        for counts in windows_by_group.values():
            waits_for_all = self.synchrony.quorum >= len(counts)
            updates += max(counts) if waits_for_all else sum(counts) // self.synchrony.quorum
        return updates

"""How much a run trains: each worker's local steps, and the windows and updates that these give."""

import math
from itertools import islice
from typing import NamedTuple

import numpy as np

from distopt.rules import windows
from distopt.rules.synchrony import Synchrony
from distopt.rules.windows import Judged, Until, WhenFree
from distopt.settings import MOST
from distopt.training.plan.attendance import Attendance
from distopt.training.plan.cohorts import Cohorts

UNLIMITED = 2**31 - 1  # local steps of a worker that no budget limits


class Budget(NamedTuple):
    """The local steps of all workers, and how they are cut into windows and joined into updates."""

    steps: np.ndarray  # of each worker, int64, shape (n,); of a shared budget only their sum counts
    window: int  # λ
    batch_size: int
    max_updates: int | None  # `stop.updates`
    until: Until  # what ends a window of the method before λ steps
    synchrony: Synchrony  # when the method's commits make an update
    cohorts: Cohorts | None = None  # the client of each worker in each round, with sampling or local epochs
    shares: np.ndarray | None = None  # pₖ of each client, where they are sampled or weighted
    window_weights: np.ndarray | None = None  # wₖ of each client, by which its windows are scaled
    speeds: tuple[float, ...] = ()  # of each worker relative to the fastest, in (0, 1]; (): not known, taken as 1
    is_shared: bool = False  # workers have no limits of their own, and the server counts the steps of all
    may_miss_rounds: bool = False  # a barrier's workers may be absent, so that their own steps differ from the rounds'
    attendance: Attendance | None = None  # None: the windows of a worker follow its own count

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
    def shared_steps(self) -> int | None:
        """The local steps of all workers together that end the run; None unless a shared budget does."""
        return int(self.steps.sum()) if self.is_shared and self.limited else None

    @property
    def worker_steps(self) -> int:
        """The local steps of the busiest worker; of a shared budget, an equal part."""
        return math.ceil(self.shared_steps / self.workers) if self.shared_steps else int(self.steps.max())

    @property
    def own_limits(self) -> "Budget":
        """The budget as each worker sees it: a shared one lets it train until the server ends the run."""
        if not self.is_shared:
            return self
        unlimited = np.broadcast_to(np.int64(UNLIMITED), self.steps.shape)
        return self._replace(steps=unlimited, cohorts=self.cohorts and self.cohorts._replace(rounds=MOST))

    @property
    def usable(self) -> "Budget":
        """The budget without the steps that nobody takes, since training ends with the last full round."""
        ends_early = self.synchrony.whole and self.synchrony.barrier(self.workers) and self.own_limits.limited
        if not ends_early or self.has_local_epochs:
            return self
        rounds = windows.count(self.until, self.window, 1.0, int(self.steps.min()))
        lengths = windows.lengths(self.until, self.window, 1.0, UNLIMITED)
        return self._replace(steps=np.minimum(self.steps, sum(islice(lengths, rounds))))

    @property
    def uncut_steps(self) -> float:
        """The steps of all workers up to which the next round is not cut short by a shared budget."""
        if not (self.shared_steps and self.attendance and self.attendance.cuts_last_round):
            return math.inf
        return self.shared_steps - self.workers * self.window

    @property
    def has_local_epochs(self) -> bool:
        """Whether the length of a window follows from its client's shard."""
        return bool(self.cohorts and self.cohorts.windows is not None)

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
        updates = self.count_updates()
        return min(updates, self.max_updates or updates)

    def list_last_round_sizes(self) -> list[int]:
        """Return the smaller numbers of commits that a barrier's updates have once some workers are done, ordered."""
        if not self.own_limits.limited or self.synchrony.whole:
            return []
        sizes: set[int] = set()
        for counts in self._group_windows():
            if self.synchrony.quorum >= len(counts):
                ends = {end for end in counts if end < (self.max_updates or math.inf)}
                sizes.update(sum(count > end for count in counts) for end in ends)
        return sorted(sizes - {0})

    def _group_windows(self) -> list[list[int]]:
        """Return `windows` for each group of workers that makes its own updates."""
        windows_by_group: dict[int, list[int]] = {}
        for worker, count in enumerate(self.windows):
            group = self.synchrony.group_of(worker, self.workers)
            windows_by_group.setdefault(group, []).append(count)
        return list(windows_by_group.values())

    def count_updates(self) -> int:
        """Return the number of updates that the local steps are enough for."""
        if self.synchrony.whole:
            return sorted(self.windows)[-self.quorum]
        if self.shared_steps and self.until is None and not self.has_local_epochs:
            return math.ceil(self.shared_steps / (self.window * self.quorum))
        updates = 0
        for counts in self._group_windows():
            waits_for_all = self.synchrony.quorum >= len(counts)
            updates += max(counts) if waits_for_all else sum(counts) // self.synchrony.quorum
        return updates

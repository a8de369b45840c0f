"""The events of a run in this process: workers that are lost, suspended, or return."""

from collections import deque
from collections.abc import Iterable, Sized
from typing import Any

from distopt.cluster import Update
from distopt.records import Event
from distopt.rules import DistributedOptimizer
from distopt.training.worker.batches import Itinerary


class PendingEvents:
    """Holds each event until the rows of all commits before it are read.

    Engines find a divergence only when they read rows, and what happens after a divergence is no part of the run.

    Args:
        commits: how many the run has recorded already.
    """

    def __init__(self, commits: int) -> None:
        self._taken = self._read = commits
        self._rows: deque[dict[str, Any]] = deque()

    def add(self, update: Update, events: Iterable[Event]) -> None:
        """Hold the events that precede the commits of an update."""
        self._rows.extend(event.row() | {"commits": self._taken} for event in events)
        self._taken += len(update.dropped) + len(update.commits)

    def release(self, commits: Sized, *, everything: bool) -> list[dict[str, Any]]:
        """Return the rows of the events that are due now that further commits are read, or else of all."""
        self._read += len(commits)
        released = []
        while self._rows and (everything or self._rows[0]["commits"] <= self._read):
            released.append(self._rows.popleft())
        return released


def list_losses(update: Update, version: int) -> list[Event]:
    """Return the events of the workers that have failed or left before an update, or are no longer waited for."""
    return [
        Event(version, loss.time_s, loss.worker, kind, sequence=loss.sequence, owner=loss.worker)
        for kind, losses in (("lost", update.lost), ("suspended", update.suspended))
        for loss in losses
    ]


def describe_return(
    rules: DistributedOptimizer,
    update: Update,
    version: int,
    itinerary: Itinerary,
    sequence: int,
    *,
    kept: bool = False,
) -> Event:
    """Return the event of a worker that starts from the current center, late or because it lost its window."""
    late = bool(rules.synchrony.start_after) and sequence == 0
    reason = "it starts late" if late else "it failed or was absent, and starts over"
    is_intact = itinerary.worker in update.intact and kept
    return Event(
        version,
        update.time_s,
        itinerary.worker,
        "returned",
        "it missed rounds, and keeps its state" if is_intact else reason,
        0 if late or is_intact else itinerary.ahead,
        sequence,
        itinerary.worker,
        itinerary.step,
        int(kept),
    )

"""Counts when the servers of regions exchange with the one above them.

They use it for real updates, the cluster simulation for virtual ones. So both follow the optimizer's `Above`.
"""

from collections.abc import Mapping
from typing import Any, Literal, NamedTuple


class Trip(NamedTuple):
    """A step of an exchange between the server of a region and the one above."""

    kind: Literal["reached", "merged"]  # its commit has reached the server above; it has adopted the reply
    region: int


class Trips:
    """Counts the updates of each region since its server adopted a reply.

    Args:
        regions: how many there are.
        period: K, updates of a region between two commits.
    """

    def __init__(self, regions: int, period: int) -> None:
        self.since = [0] * regions
        self.under_way: set[int] = set()  # regions that have committed, and have not adopted the reply
        self._period = period

    def updated(self, region: int, *, done: bool) -> bool:
        """Count an update of a region; return whether its server commits after it.

        Args:
            region: its number.
            done: the budgets of all its workers are used up.
        """
        self.since[region] += 1
        if region in self.under_way or (self.since[region] < self._period and not done):
            return False
        self.under_way.add(region)
        return True

    def merged(self, region: int) -> None:
        """Note that a region's server has adopted a reply; the updates it made meanwhile do not count."""
        self.since[region] = 0
        self.under_way.discard(region)

    def save(self) -> dict[str, Any]:
        """Return the state for `load`; JSON can hold it."""
        return {"since": [*self.since], "under_way": sorted(self.under_way)}

    def load(self, saved: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        self.since = [*saved["since"]]
        self.under_way = set(saved["under_way"])

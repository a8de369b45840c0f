"""How long a message takes on one class of links."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np


class Link(NamedTuple):
    """One direction of a line; a message takes latency_s + bytes / bytes_per_s."""

    latency_s: float = 0.0
    bytes_per_s: float = float("inf")

    @classmethod
    def fitted(cls, times: Sequence[Sequence[float]]) -> "Link":
        """Return the link on which messages take such times, pairs of bytes and seconds; see `fit`."""
        latency_s, slope = fit(times)
        return cls(max(0.0, latency_s), 1 / slope if slope > 0 else float("inf"))

    def seconds(self, messages: int, size: float) -> float:
        """Return how long `messages` messages of `size` bytes in all take, one after the other."""
        return messages * self.latency_s + size / self.bytes_per_s

    def split(self, size: int, shared: bool) -> tuple[float, float]:
        """Return two times of a message of `size` bytes in seconds: its delay, and how long it occupies the port.

        A worker's own line only delays. On a shared port the transfer makes the next messages wait.
        """
        transfer = size / self.bytes_per_s
        return (self.latency_s, transfer) if shared else (self.latency_s + transfer, 0.0)


class WorkerLinks(NamedTuple):
    """The links of single workers, or of clients. A list repeats if it is too short; an empty one says nothing."""

    latency_s: tuple[float, ...] = ()
    bytes_per_s: tuple[float, ...] = ()

    def of(self, worker: int, common: Link) -> Link:
        """Return a worker's link, with the values of the common link where it has none of its own."""
        return Link(*(own[worker % len(own)] if own else value for own, value in zip(self, common, strict=True)))

    def slowest(self, common: Link) -> Link:
        """Return the link that sets the pace of an all-reduce."""
        return Link(max(self.latency_s, default=common.latency_s), min(self.bytes_per_s, default=common.bytes_per_s))

    def delay(self, worker: int, common: Link, size: int, shared: bool) -> float:
        """Return the delay of `Link.split` on a worker's link: with a shared port, what the link adds to the port."""
        if not (self.latency_s or self.bytes_per_s):
            return common.split(size, shared)[0]
        own = self.of(worker, common)
        return own.latency_s + max(0.0, size / own.bytes_per_s - common.split(size, shared)[1])


def fit(times: Sequence[Sequence[float]]) -> tuple[float, float]:
    """Return a and s of a + s B seconds, which messages of B bytes take; least squares of relative errors.

    Args:
        times: pairs of bytes and seconds, of two sizes at least.
    """
    size, seconds = np.asarray(times, np.float64).T
    slope, constant = np.polyfit(size, seconds, 1, w=1 / seconds)
    return float(constant), float(slope)

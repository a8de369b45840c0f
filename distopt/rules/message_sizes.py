"""The sizes of messages, of which some parts may be sent only in some rounds; see `periodic.Periodic`. No JAX."""

from typing import NamedTuple

from distopt.rules.synchrony import Synchrony

PeriodicBytes = tuple[tuple[int, int], ...]
"""The period and the bytes of each such part."""


class Traffic(NamedTuple):
    """Bytes of what travels between a worker and the server, for runs and predictions alike."""

    up: int  # a commit, with all its parts
    reply: int
    center: int  # fetched before a commit; 0 if workers do not pull
    synchrony: Synchrony
    periodic: tuple[PeriodicBytes, PeriodicBytes] = ((), ())  # of a commit and of a reply

    @property
    def on_return(self) -> int:
        """What a worker fetches when it returns or starts late; it counts with the worker's next commit."""
        return self.center or self.reply

    def count_reply(self, sequence: int) -> int:
        """Return the size of the reply to a worker's commit number `sequence`, if that gets one."""
        return count_bytes_due(self.reply, self.periodic[1], sequence)

    def count_bytes(self, sequence: int) -> tuple[int, int]:
        """Return what a worker sends with its commit number `sequence`, and what it receives before and after it."""
        reply = self.count_reply(sequence) if self.synchrony.answered(sequence) else 0
        return count_bytes_due(self.up, self.periodic[0], sequence), self.center + reply


def count_bytes_due(whole: int, parts: PeriodicBytes, number: int) -> int:
    """Return the bytes that travel in round `number` = 1, 2, … of a message that has `whole` bytes with all parts."""
    return whole - sum(size for period, size in parts if number % period) if parts else whole


def list_due(parts: PeriodicBytes, number: int) -> tuple[bool, ...]:
    """Return whether each part travels in a round; rounds that agree in this have messages of one layout."""
    return tuple(number % period == 0 for period, _ in parts)

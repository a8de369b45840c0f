"""In which order several servers, each with a part of the parameters, apply commits: the first one decides."""

import asyncio


class Order:
    """What a further server knows of the order in which the first one took commits.

    The parts of a commit travel by themselves and may arrive late at one of the servers.

    Args:
        strict: a commit waits for all that are before it; else only until the first server has taken it.
    """

    def __init__(self, *, strict: bool) -> None:
        self._strict = strict
        self._numbers: dict[tuple[int, int], int] = {}  # by worker and sequence number, until it had its turn
        self._had: dict[int, int] = {}  # by worker, the sequence number of the last commit that had its turn
        self.taken = 0
        self._last: int | None = None  # the number of the last commit, once training has ended
        self._changed = asyncio.Condition()

    async def tell(self, number: int, worker: int, sequence: int) -> None:
        """Note that the first server has taken a commit as its number 1, 2, …"""
        self._numbers[worker, sequence] = number
        await self._wake()

    async def end(self, last: int | None) -> None:
        """Note that no commit comes after a number; None: after those that had their turn."""
        self._last = self.taken if last is None else last
        await self._wake()

    async def turn(self, worker: int, sequence: int) -> bool:
        """Wait until a commit may be applied, and return True; False: training has ended without it.

        Whoever has its turn applies the commit before it waits for anything: the next one may follow at once.
        """
        async with self._changed:
            await self._changed.wait_for(lambda: self.complete or self._due(worker, sequence))
            if self._had.get(worker, 0) >= sequence:  # a repeated call
                return True
            if not self._due(worker, sequence):
                return False
            del self._numbers[worker, sequence]
            self._had[worker] = sequence
            self.taken += 1
            self._changed.notify_all()
            return True

    @property
    def complete(self) -> bool:
        """Return whether training has ended and all its commits had their turn."""
        return self._last is not None and self.taken >= self._last

    def _due(self, worker: int, sequence: int) -> bool:
        if self._had.get(worker, 0) >= sequence:
            return True
        number = self._numbers.get((worker, sequence))
        if number is None or (self._last is not None and number > self._last):
            return False
        return not self._strict or number == self.taken + 1

    async def _wake(self) -> None:
        async with self._changed:
            self._changed.notify_all()

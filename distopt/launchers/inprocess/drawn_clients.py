"""The clients that a simulation draws as it goes, for engines that ask for them before their commits are due."""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence

from distopt.cluster import Update


class DrawnClients:
    """The updates of a run, which are read ahead as far as a question needs."""

    def __init__(self, order: Iterable[Update], earlier_commits: Sequence[int]) -> None:
        """`earlier_commits` are those of each worker before the order begins."""
        self._order = iter(order)
        self._unread: deque[Update] = deque()
        self._clients: list[list[int | None]] = [[None] * count for count in earlier_commits]
        self._suspended: set[int] = set()

    def __iter__(self) -> Iterator[Update]:
        """Yield the updates in order."""
        while self._unread or self._read_ahead():
            yield self._unread.popleft()

    def find_client(self, worker: int, number: int) -> int | None:
        """Return the client of a worker's commit number 0, 1, …; None if it ends or is suspended before that.

        A suspended worker may never return. If it does, it starts over, and the engine asks again.
        """
        clients = self._clients[worker]
        while len(clients) <= number:
            if worker in self._suspended or not self._read_ahead():
                return None
        return clients[number]

    def _read_ahead(self) -> bool:
        """Read one more update; return whether there is one."""
        if (update := next(self._order, None)) is None:
            return False
        self._unread.append(update)
        self._suspended.difference_update(update.returned)
        self._suspended.update(loss.worker for loss in update.suspended)
        for commit in (*update.dropped, *update.commits):
            self._clients[commit.worker].append(commit.client)
        return True

"""The gate at which new commits wait while a checkpoint is taken."""

import asyncio
from collections.abc import Callable

from distopt.launchers.ray.control.ending import Ending
from distopt.training.server.messages import Delivery

POLL_S = 0.002


class CommitGate:
    """It opens for good when training ends."""

    def __init__(self, ending: Ending) -> None:
        self._ending = ending
        self._selects: Callable[[Delivery], bool] | None = None
        self._opened = asyncio.Event()
        self._opened.set()
        ending.add_listener(lambda _: self.open())

    @property
    def is_closed(self) -> bool:
        """Whether a checkpoint is being taken."""
        return not self._opened.is_set()

    def close(self, only_for: Callable[[Delivery], bool] | None = None) -> None:
        """Let new commits wait, or only those that lie beyond the checkpoint's cut."""
        if not self._ending.has_ended:
            self._selects = only_for
            self._opened.clear()

    def open(self) -> None:
        """Let all commits pass."""
        self._opened.set()

    def holds(self, commit: Delivery) -> bool:
        """Return whether a new commit has to wait."""
        return self.is_closed and (self._selects is None or self._selects(commit))

    async def wait_until_open(self) -> None:
        """Wait until all commits may pass."""
        await self._opened.wait()


async def wait_until(condition: Callable[[], bool]) -> None:
    """Wait for a condition that other calls bring about."""
    while not condition():
        await asyncio.sleep(POLL_S)

"""Whether training has ended at a server, and why."""

from collections.abc import Callable

from distopt.runs.stops import Cause, Stop


class Ending:
    """Holds the stop that has ended training, and tells the other parts of the server about it."""

    def __init__(self) -> None:
        self.stop: Stop | None = None
        self._listeners: list[Callable[[Stop], None]] = []

    @property
    def has_ended(self) -> bool:
        """Whether no further commit is applied."""
        return self.stop is not None

    @property
    def is_sound(self) -> bool:
        """Whether training has neither diverged nor failed."""
        return not self.is_caused_by(Cause.DIVERGENCE, Cause.FAILURE)

    def is_caused_by(self, *causes: Cause) -> bool:
        """Return whether training has ended for one of these causes."""
        return self.stop is not None and self.stop.cause in causes

    def add_listener(self, listener: Callable[[Stop], None]) -> None:
        """Have a function called once, when training ends."""
        self._listeners.append(listener)

    def halt(self, stop: Stop) -> None:
        """End training at once, unless it has ended already."""
        if self.has_ended:
            return
        self.stop = stop
        for listener in self._listeners:
            listener(stop)

    def overrule(self, stop: Stop) -> None:
        """End training because of what another process has found, even if it had ended well here."""
        self.halt(stop)
        self.stop = stop

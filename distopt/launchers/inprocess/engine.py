"""What the training loop in one process asks of an engine."""

from collections.abc import Generator, Mapping
from typing import Any, Protocol

import numpy as np

from distopt.cluster import Update
from distopt.launchers.inprocess.foreseen import Foreseen
from distopt.records import Event, News, Row
from distopt.rules import Params
from distopt.training.schedule.progress import Progress

Rows = list[Row]
Taking = Generator[News, None, Rows]
WAITING = News()  # yielded by an engine that waits for work it shares with other runs


class Engine(Protocol):
    """Applies updates in a given order; it may hold some back to compute them together.

    Rows may come later than their update: `flush` returns the rest.
    """

    samples: int  # in the windows of the updates taken
    progress: Progress  # after them; not counted where regions have servers of their own
    diverged: str | None  # why training ended early
    events: list[Event]  # since the last update taken
    kept_results: list[Params]  # see `keep_result`; the caller removes them

    def keep_result(self) -> bool:
        """Keep `result` of the update just taken without a flush, if possible; return whether it is.

        It joins `kept_results` when the rows of that update are returned.
        """

    def can_flush(self, coming: Foreseen) -> bool:
        """Return whether a flush now would change nothing that follows."""

    @property
    def version(self) -> int:
        """Return the number of updates taken."""

    @property
    def result(self) -> Params:
        """Return what is evaluated after the updates applied so far.

        It is the optimizer's `Result`, or else the center; without a server the parameters of all workers, stacked.
        """

    def take(self, update: Update, coming: Foreseen) -> Taking:
        """Take the next update, knowing some of those after it; return the rows of earlier ones that are ready."""

    def flush(self) -> Taking:
        """Apply the updates held back; return all rows that were not returned yet."""

    def finish(self) -> None:
        """Right after a flush, when training is over, apply what the rule still keeps."""

    def save(self) -> tuple[Any, dict[str, Any]]:
        """Return the state right after a flush, for `load`: a tree of arrays, and numbers for JSON."""

    def load(self, arrays: Mapping[str, np.ndarray], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned; the arrays are given by their paths in the tree."""

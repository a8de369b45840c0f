"""What a search shows of its progress."""

import time
from typing import Any

from rich.console import Console

from distopt.search.advice.measure import Failures

QUIET_S = 60.0  # without a line, after which the next trial gets one


class Progress:
    """Prints the lines of one search, each after its title."""

    def __init__(self, console: Console, title: str) -> None:
        self._console, self._title = console, title
        self._printed_at = time.monotonic()

    def report(self, text: str) -> None:
        """Print a line."""
        self._console.print(f"{self._title}, {text}", markup=False, highlight=False, soft_wrap=True)
        self._printed_at = time.monotonic()

    def report_if_quiet(self, text: str) -> None:
        """Print a line, unless the last one is recent."""
        if time.monotonic() - self._printed_at >= QUIET_S:
            self.report(text)


class TrialCounter(Failures):
    """The console of a window's search, which counts trials in place of showing their times on the ideal cluster."""

    def __init__(self, progress: Progress, window: int, most_trials: int) -> None:
        super().__init__()
        self._progress, self._window, self._most_trials = progress, window, most_trials
        self._trials = 0

    def print(self, *objects: Any, **options: Any) -> None:
        """Show a failure or a warning, which has a style; any other line stands for a finished trial."""
        if options.get("style"):
            super().print(*objects, **options)
            return
        self._trials += 1
        self._progress.report_if_quiet(f"window {self._window}: trial {self._trials} of at most {self._most_trials}")

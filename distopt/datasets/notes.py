"""The collector of all that a load reports to the user."""

from collections.abc import Sequence
from typing import Any

MOST = 3  # warnings of one kind


class Notes:
    """Descriptions and warnings, in the order in which they are printed."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.warnings: list[str] = []
        self.faults: list[str] = []  # see `distopt.training.checks.faults`
        self.detected: dict[str, Any] = {}  # how each file is written, by its key

    def describe(self, line: str) -> None:
        """Add a line about what was read."""
        self.lines.append(line)

    def warn(self, *warnings: str, about: str = "") -> None:
        """Add warnings, each after the setting that it is `about`."""
        self.warnings += [f"{about}: {warning}" if about else warning for warning in warnings]


def abridge(warnings: Sequence[str]) -> list[str]:
    """Return the first warnings of one kind; the last one counts the others."""
    if len(warnings) <= MOST:
        return [*warnings]
    return [*warnings[: MOST - 1], f"{warnings[MOST - 1]} (likewise {len(warnings) - MOST:,} more)"]

"""What an eager module changes only later in a run. A run's programs have fixed shapes, so it starts again for each.

`adapter.late_changes` lists them, each as the name of a variable with one of these suffixes.
"""

import json
import re
from collections.abc import Iterable

CHANGED = ":changed"  # steps write to it
LEARNT = ":learnt"  # it is state already, and evaluations read what steps make of it
FRACTION = ":fraction"  # it starts as an integer, and continues as a float
TOGGLED = ":toggled"  # its `requires_grad` changes
IDLE = ":idle"  # some steps give it no gradient
COUNTERS = "trainer:counters"  # a whole entry: the module uses a counter of Lightning's `Trainer`
KEY = "adapter.late_changes"


class LateChangeError(ValueError):
    """A step has made changes for which a run can have room, if it knows them from its start."""

    def __init__(self, cause: str, changes: Iterable[str]) -> None:
        super().__init__(f"in a training step the module {cause}")
        self.changes = list(changes)


class CounterRead(BaseException):
    """A module that has no counters uses one. This is no `Exception`, so that no probe takes it for a failure."""

    @property
    def changes(self) -> list[str]:
        """See `LateChangeError`."""
        return [COUNTERS]


def spell_changes(changes: list[str]) -> str:
    """Return the last line of an error's text, in which its changes cross compiled programs and processes."""
    return f"{KEY} lacks {json.dumps(changes)}"


def parse_changes(text: str) -> list[str]:
    """Return the changes that a text spells, if any."""
    match = re.search(rf"^{re.escape(KEY)} lacks (\[.*\])", text, re.MULTILINE)
    return list(json.loads(match[1])) if match else []


def select_names(changes: Iterable[str], suffix: str) -> list[str]:
    """Return the variables that have one kind of change."""
    return [change.removesuffix(suffix) for change in changes if change.endswith(suffix)]

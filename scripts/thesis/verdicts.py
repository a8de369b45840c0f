"""Claims and the rule from their checks to a verdict."""

from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple


class Verdict(Enum):
    """What the measurements say about a claim."""

    REPRODUCED = "reproduced"
    NOT_REPRODUCED = "not reproduced"
    NOT_TESTED = "not tested at full size"


class Check(NamedTuple):
    """One necessary part of a claim: its criterion, the measurement, and whether it is met; None: runs are missing."""

    criterion: str
    measured: str = "not run yet"
    met: bool | None = None


class Claim(NamedTuple):
    """A claim of the thesis with its checks; without any, `note` says why it is not tested."""

    name: str
    statement: str
    published: str
    checks: Sequence[Check] = ()
    note: str = ""

    @property
    def verdict(self) -> Verdict:
        """Reproduced if every check is met; one failed check refutes the claim, whatever the others say."""
        met = [check.met for check in self.checks]
        if False in met:
            return Verdict.NOT_REPRODUCED
        return Verdict.REPRODUCED if met and None not in met else Verdict.NOT_TESTED


def percent(*shares: float) -> str:
    """Return accuracies as `98.45, 97.10 %`."""
    return f"{', '.join(f'{100 * share:.2f}' for share in shares)} %"


def points(difference: float) -> str:
    """Return a difference of accuracies in percentage points."""
    return f"{100 * difference:.2f} points"

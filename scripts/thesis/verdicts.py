"""Claims and the rule from their checks to a verdict."""

from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple


class Verdict(Enum):
    """What the measurements say about a claim."""

    REPRODUCED = "reproduced"
    NOT_REPRODUCED = "not reproduced"
    CONTRADICTED = "contradicted by the thesis's own data"
    INCONCLUSIVE = "inconclusive"
    NOT_TESTED = "not tested"


class Check(NamedTuple):
    """One necessary part of a claim: its criterion, the measurement, and whether it is met; None: runs are missing."""

    criterion: str
    measured: str = "not run yet"
    met: bool | None = None
    published: str = "–"  # the same measurement of the thesis's numbers, where it has them
    met_there: bool | None = None

    def beside(self, theirs: "Check") -> "Check":
        """Return the check with its result on the published numbers."""
        return self if theirs.met is None else self._replace(published=theirs.measured, met_there=theirs.met)


class Claim(NamedTuple):
    """A claim of the thesis with its checks; without any, `note` says why it is not tested."""

    name: str
    statement: str
    published: str
    checks: Sequence[Check] = ()
    note: str = ""
    doubt: str = ""  # why the checks cannot decide it, whether they are met or not
    remark: str = ""  # what the overview must not leave out

    @property
    def verdict(self) -> Verdict:
        """Reproduced if every check is met. A check that the published numbers fail says nothing about the runs."""
        met = [check.met for check in self.checks]
        if any(check.met_there is False for check in self.checks):
            return Verdict.CONTRADICTED
        if False not in met and (not met or None in met):
            return Verdict.NOT_TESTED
        if self.doubt:
            return Verdict.INCONCLUSIVE
        return Verdict.NOT_REPRODUCED if False in met else Verdict.REPRODUCED


def percent(*shares: float) -> str:
    """Return accuracies as `98.45, 97.10 %`."""
    return f"{', '.join(f'{100 * share:.2f}' for share in shares)} %"


def points(difference: float) -> str:
    """Return a difference of accuracies in percentage points."""
    return f"{100 * difference:.2f} points"

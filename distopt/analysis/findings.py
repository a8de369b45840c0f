"""The closed list of caveats: measured facts that could change a table of best settings."""

from collections.abc import Sequence
from enum import Enum, auto
from typing import Any, NamedTuple

from distopt.runs.unconverged import CHECKS


class Finding(NamedTuple):
    """A reason to doubt a result. Tunings store it by position."""

    kind: str  # one of `KINDS`
    optimizer: str | None  # the contender; None: it concerns all
    words: str  # the fact, and a setting only where the remedy follows from it
    settings: tuple[str, ...] = ()  # the keys that it is about, for the summary of its kind

    def __str__(self) -> str:
        return f"{self.optimizer}: {self.words}" if self.optimizer else self.words


class Effect(Enum):
    """What a finding means for a win."""

    VOIDS = auto()  # the whole ranking, so that the table for a paper has it too
    OBJECTS = auto()
    UNDERSTATES = auto()  # its contender could only do better, so it objects to the wins of others alone
    INFORMS = auto()


class Kind(NamedTuple):
    """A kind of finding."""

    effect: Effect
    summary: str = ""  # stands for findings with different words, with `{}` for their `settings`; empty: not merged
    names_methods: bool = False  # its words have keys of optimizers, for which people read titles


EDGE = "the best setting lies on an edge of what was tried ({})"
#: in order of weight: no tuning, a void ranking, failed runs, another order, unequal conditions, short searches
KINDS = {
    "untuned": Kind(Effect.OBJECTS, names_methods=True),
    "leak": Kind(Effect.VOIDS),
    "unreached": Kind(Effect.OBJECTS, "no setting held the target"),
    **{label: Kind(Effect.VOIDS, check.summary) for label, check in CHECKS.items() if check.voids_ranking},
    "unequal": Kind(Effect.VOIDS),
    "goal": Kind(Effect.VOIDS),
    "trivial": Kind(Effect.VOIDS),
    "unfinished": Kind(Effect.INFORMS, "some runs did not finish, or lost workers"),
    "unstable": Kind(Effect.OBJECTS, "some runs diverged or became unstable"),
    "replicas": Kind(Effect.OBJECTS, names_methods=True),
    "unhealthy": Kind(Effect.INFORMS, "some runs became unstable or learnt nothing"),
    "averaged": Kind(Effect.OBJECTS, names_methods=True),
    "order": Kind(Effect.INFORMS, names_methods=True),  # at another target, or by bytes
    "conditions": Kind(Effect.INFORMS, names_methods=True),  # they differ between rows or workloads
    "trials": Kind(Effect.UNDERSTATES, names_methods=True),  # a search was narrower than a rival's, or than asked for
    "gain": Kind(Effect.INFORMS),  # of advice, whose statement begins with it
    "resolution": Kind(Effect.INFORMS),
    "budget": Kind(Effect.INFORMS),
    **{label: Kind(Effect.INFORMS, check.summary) for label, check in CHECKS.items() if not check.voids_ranking},
    "special": Kind(Effect.OBJECTS, "the search lost to a special case of the method", names_methods=True),
    "repeats": Kind(Effect.UNDERSTATES, "the searches disagree"),
    "edge": Kind(Effect.UNDERSTATES, EDGE),
    "rounds": Kind(Effect.UNDERSTATES, "the budget has fewer rounds than the method needs"),
    "failed": Kind(Effect.UNDERSTATES, "most trials failed or missed the target"),
    "past_best": Kind(Effect.INFORMS, "some runs end worse than they were before"),
    "warning": Kind(Effect.INFORMS),  # any other of a run
    "scope": Kind(Effect.INFORMS),  # what an advice or a benchmark has not measured
    "audit": Kind(Effect.OBJECTS),  # a stored finding of a kind that is not listed
    "note": Kind(Effect.INFORMS),  # a contender is absent, its search space is guessed, or the record is rebuilt
}
#: these hold only for the goal and the contenders of which they were found
OF_TABLE = ("replicas", "averaged", "order", "conditions", "budget")


def name_kind(finding: Finding) -> str:
    """Return a finding's key in `KINDS`, also if a stored one names a kind that is not listed."""
    return finding.kind if finding.kind in KINDS else "audit"


def read_finding(stored: Sequence[Any]) -> Finding:
    """Return a finding from the list that a file has for it."""
    kind, contender, words, settings = stored
    return Finding(str(kind), None if contender is None else str(contender), str(words), tuple(map(str, settings)))

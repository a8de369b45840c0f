"""The closed list of caveats: measured facts that could change a table of best settings."""

from enum import Enum, auto
from typing import NamedTuple

from distopt.runs.unconverged import CHECKS


class Finding(NamedTuple):
    """A reason to doubt a result. Tunings store it by position."""

    kind: str  # one of `KINDS`
    optimizer: str | None  # the contender; None: it concerns all
    words: str  # the fact, and a setting only where the remedy follows from it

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
    summary: str = ""  # stands for findings with different words, with `{}` for the keys in them; empty: not merged
    names_methods: bool = False  # its words have keys of optimizers, for which people read titles


EDGE = "the best setting lies on an edge of what was tried ({})"
#: in order of weight: failed runs, unequal conditions, a goal that tells little, too little evidence, short searches
KINDS = {
    "unreached": Kind(Effect.OBJECTS, "no setting held the target"),
    "unfinished": Kind(Effect.INFORMS, "some runs did not finish"),
    "unstable": Kind(Effect.OBJECTS, "some runs diverged or were unstable"),
    "unhealthy": Kind(Effect.INFORMS, "some runs diverged, were unstable or learnt nothing"),
    **{label: Kind(Effect.VOIDS, check.summary) for label, check in CHECKS.items() if check.voids_ranking},
    "lost": Kind(Effect.INFORMS),
    "replicas": Kind(Effect.OBJECTS, names_methods=True),
    "bytes": Kind(Effect.INFORMS, names_methods=True),
    "updates": Kind(Effect.INFORMS, names_methods=True),
    "averaged": Kind(Effect.OBJECTS, names_methods=True),
    "target": Kind(Effect.INFORMS, names_methods=True),
    "releases": Kind(Effect.INFORMS),
    "unequal": Kind(Effect.VOIDS),
    "trials": Kind(Effect.UNDERSTATES, names_methods=True),
    "spaces": Kind(Effect.OBJECTS, names_methods=True),
    "budgets": Kind(Effect.INFORMS),
    "targets": Kind(Effect.INFORMS),
    "left_out": Kind(Effect.INFORMS),  # of advice
    "goal": Kind(Effect.VOIDS),
    "gain": Kind(Effect.INFORMS),  # of advice
    "cause": Kind(Effect.INFORMS),  # of advice
    "trivial": Kind(Effect.VOIDS),
    "untuned": Kind(Effect.OBJECTS, names_methods=True),
    "order": Kind(Effect.INFORMS),  # of advice
    "screening": Kind(Effect.OBJECTS),  # of advice
    "resolution": Kind(Effect.INFORMS),
    "seeds": Kind(Effect.INFORMS),
    "improving": Kind(Effect.INFORMS),
    **{label: Kind(Effect.INFORMS, check.summary) for label, check in CHECKS.items() if not check.voids_ranking},
    "shift": Kind(Effect.OBJECTS, "the final runs differ more than twofold in cost from the trials that chose them"),
    "special": Kind(Effect.OBJECTS, "the search lost to a special case of the method", names_methods=True),
    "repeats": Kind(Effect.UNDERSTATES, "the searches disagree"),
    "edge": Kind(Effect.UNDERSTATES, EDGE),
    "late": Kind(Effect.INFORMS, "the budget ends soon after the target, so the result depends on it"),
    "rounds": Kind(Effect.OBJECTS, "the budget has fewer rounds than the method needs"),
    "relapse": Kind(Effect.INFORMS, "some final runs were unstable"),
    "failed": Kind(Effect.UNDERSTATES, "most trials failed or missed the target"),
    "past_best": Kind(Effect.INFORMS, "some runs end worse than they were before"),
    "warning": Kind(Effect.INFORMS),  # any other of a run
    "unsearched": Kind(Effect.INFORMS),  # of advice
    "consensus": Kind(Effect.INFORMS),  # of advice
    "scoring": Kind(Effect.INFORMS),  # of advice
    "audit": Kind(Effect.OBJECTS),  # of release 0.3, which stored no kinds
    "note": Kind(Effect.INFORMS),  # a contender is absent, its search space is guessed, or the record is rebuilt
}
OF_REFEREE = ("averaged", "bytes", "target")  # they hold only for the goal and the contenders of which they were found


def name_kind(finding: Finding) -> str:
    """Return a finding's key in `KINDS`, also if a stored one names a kind that is not listed."""
    return finding.kind if finding.kind in KINDS else "audit"

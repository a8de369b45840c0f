"""What is ranked: the scores of some contenders on one workload, wherever they came from."""

from collections.abc import Sequence
from typing import Generic, NamedTuple, TypeVar

from distopt.analysis.findings import Finding
from distopt.records import Better
from distopt.runs.results import Run

Scores = TypeVar("Scores")  # in the form that an `Evidence` takes


class Measure(NamedTuple):
    """What a score is: the final value of a metric, or with a target the seconds to reach and hold that."""

    metric: str  # with its split, such as `test accuracy`
    better: Better
    target: float | None = None  # NaN: times were asked for, but no run gives a target
    is_simulated: bool = True

    @property
    def is_timed(self) -> bool:
        """Whether scores are seconds."""
        return self.target is not None


class Selection(NamedTuple):
    """A contender's setting, and how it was chosen."""

    setting: str = ""  # as tables give it
    tried: int = 1  # the settings from which it was chosen
    keys: tuple[str, ...] = ()  # in which those differ
    searches: int = 0  # 0: a sweep chose it, by the very runs that it reports
    special_cases: tuple[str, ...] = ()  # the simpler methods that the contender equals at this setting
    included: tuple[str, ...] = ()  # the contenders that it equals at some setting
    run: Run | None = None  # a stored run with the median score, which the printed command repeats


class Entry(NamedTuple, Generic[Scores]):
    """A contender at one setting."""

    name: str
    scores: Scores
    selection: Selection = Selection()
    seeds: int = 0  # of all its searches
    runs: tuple[Run, ...] = ()  # as far as they are still stored
    final: float = float("nan")  # the mean final value, also where the scores are times
    has_failed: bool = False  # some run was unstable, learnt nothing or did not finish


class Contest(NamedTuple, Generic[Scores]):
    """One workload. Of several entries with one name, the best counts."""

    measure: Measure
    entries: Sequence[Entry[Scores]]
    workload: str = ""  # what sets it apart from the others, such as `workers=8`
    findings: Sequence[Finding] = ()

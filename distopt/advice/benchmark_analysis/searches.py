"""A finished search of one method on one workload."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from distopt.advice.curves import LearningCurve
from distopt.records import Better
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.schema.run import RELEASE

TRAINED = "trained"  # the basis of a setting that cannot be re-timed
ONE_WORKER = Overrides({"optimizer": "sequential"})
SYNCHRONOUS = Overrides({"optimizer": "synchronous"})
Paces = Mapping[str, Sequence[float | None]]  # by cluster, and in the order of the ratios; None: not known there


class Problem(NamedTuple):
    """What all searches on a workload share."""

    metric: str
    better: Better
    target: float
    workers: int
    parameters: int
    data: str | None  # a hash of the samples

    @property
    def sign(self) -> int:
        """The factor that turns the metric into a cost."""
        return 1 if self.better == "lower" else -1

    def describe_goal(self, target: float) -> str:
        """Return a target in words."""
        return f"{self.metric} {'<=' if self.better == 'lower' else '>='} {target:g}"


class Result(NamedTuple):
    """A tuned setting with its curves. Its time under a condition, in steps, is a curve's `x` times the pace there."""

    window: int
    setting: str  # overrides, beside those of the workload and the method
    basis: str  # RETIMED or TRAINED
    paces: Paces
    curves: Sequence[LearningCurve]
    updates_per_round: int | None = None  # of the center, while each worker commits once; None: `x` is no update
    command: str = ""  # repeats its median run; it is not stored


class Attempt(NamedTuple):
    """How the search of one window ended."""

    window: int
    trials: int  # 0: the setting is a challenger's, which was added after the search
    ending: str  # scored; pruned: another window is better; missed: the budget ended; failed
    setting: str  # the best one
    inner: str  # the name of its inner optimizer, if it reached the target


class Searched(NamedTuple):
    """One search of one method."""

    workload: str
    optimizer: str  # its label
    search: int
    problem: Problem
    samples: int  # of all runs
    attempts: Sequence[Attempt]
    results: Sequence[Result]
    release: str = RELEASE  # that made it
    inputs: Mapping[str, str] = {}  # see `Entry.inputs`
    has_small_commits: bool = False  # whether they have clearly fewer bytes than the model
    # The rest is not stored.
    method: Overrides = NO_OVERRIDES  # as it was asked for
    has_other_inner: bool = False  # whether it was trained with an inner optimizer that the baselines lack
    given_windows: Sequence[int] = ()  # to which the user has limited it; none: it could take the benchmark's
    title: str | None = None  # that the user's optimizer declares

    @property
    def compresses(self) -> bool:
        """Whether it was asked for with a compression, or has one of its own."""
        return self.has_small_commits or self.method.get("compression", "none") != "none"

    def is_challenger(self, result: Result) -> bool:
        """Return whether a result has a challenger's setting."""
        return self._find_challenger(result) is not None

    def find_inner(self, result: Result) -> str:
        """Return the name of a result's inner optimizer, if it reached the target."""
        of_window = (attempt for attempt in self.attempts if attempt.trials and attempt.window == result.window)
        attempt = self._find_challenger(result) or next(of_window, None)
        return attempt.inner if attempt else ""

    def _find_challenger(self, result: Result) -> Attempt | None:
        """Return the challenger whose setting a result has. A trained result's setting also names its cluster."""
        challengers = (attempt for attempt in self.attempts if not attempt.trials)
        return next((each for each in challengers if {*each.setting.split()} <= {*result.setting.split()}), None)

    def drop_challengers(self) -> "Searched":
        """Return the search as the protocol left it."""
        attempts = [attempt for attempt in self.attempts if attempt.trials]
        results = [result for result in self.results if not self.is_challenger(result)]
        return self._replace(attempts=attempts, results=results)

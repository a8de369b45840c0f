"""The scores of a contender, whatever made its runs: `Times`, `PooledTimes` over workloads, or `Finals`.

Each gives its `estimate`, and can `compare` itself with a leader's. A sweep counts as one search without luck.
"""

import math
from collections.abc import Mapping, Sequence
from decimal import Decimal
from enum import Enum, auto
from statistics import fmean
from typing import NamedTuple

import numpy as np

from distopt.analysis.verdicts import Gap, Verdict, judge_differences, judge_few_differences, penalize_misses
from distopt.metrics import efficiency, tiers
from distopt.metrics.statistics import (
    FEWEST,
    ROUNDING,
    UNKNOWN,
    Array,
    Interval,
    mean_interval,
    median_interval,
    median_ratio_interval,
    paired_difference,
)

LUCK = math.log(1.24)  # by which the search alone may lengthen a method's time, as a logarithm
MARGIN = 1.25  # ratio within which two times are level
TIER = 1.1  # ratio of the times in one tier; evaluations are 7 % apart
SAME_TIME = 0.005  # share by which a time is "1.00 times as long"
INSTANT_S = float(np.finfo(np.float32).eps)  # stands for 0, which has no logarithm
SMALL = 0.01  # share of a final value that the margin of level does not exceed

BySeed = Mapping[int, float]


class Setback(Enum):
    """Why an estimate cannot be taken at face value."""

    PARTLY_DIVERGED = auto()  # some runs did, and their last values may flatter
    PARTLY_MISSED = auto()  # some runs hold the target, but too few
    MISSED = auto()
    DIVERGED = auto()
    NO_RESULT = auto()
    SILENT = auto()  # the cost is bytes, and it sends none


class Estimate(NamedTuple):
    """What a contender's own scores say."""

    interval: Interval
    cost: float  # the lower the better
    demotion: int = 0  # orders before the cost, as the number of missed searches does
    setback: Setback | None = None
    bound: float = math.nan  # after a miss, a time that the true one exceeds
    tier_limit: float = -math.inf  # the highest cost in a tier that this entry opens
    tie_break: tuple[float, ...] = ()
    resolution: float = 0.0  # a smaller difference rounds to nothing in tables and sentences

    @property
    def order(self) -> tuple[float, ...]:
        """The key that sorts the best first."""
        return self.demotion, self.cost, *self.tie_break

    @property
    def can_lead(self) -> bool:
        """Whether it is a result at all."""
        return self.setback in (None, Setback.PARTLY_DIVERGED)

    def equals(self, other: "Estimate") -> bool:
        """Return whether two estimates differ by rounding at most."""
        resolution = min(self.resolution, other.resolution)
        is_close = math.isclose(self.cost, other.cost, rel_tol=ROUNDING, abs_tol=resolution)
        return self.demotion == other.demotion and is_close


class Times(NamedTuple):
    """The seconds, or another cost, to a target on one workload. Intervals are over searches, or else seeds."""

    by_search: Sequence[BySeed]  # empty for a search that chose no setting, which misses with every seed
    luck: float = LUCK
    budget_s: float = math.inf  # a miss proves no more than this
    least_s: float = INSTANT_S  # of the first evaluation
    resolution_s: float = 0.0  # by which a time may be late
    setback: Setback | None = None  # by how the runs ended
    tie_break: tuple[float, ...] = ()
    spent_s: float = 0.0  # the most of any run in its whole budget, where no `budget_s` is common to all

    @property
    def seconds(self) -> list[list[float]]:
        """The times of each search."""
        return [list(search.values()) or [math.inf] for search in self.by_search]

    @property
    def misses(self) -> int:
        """How many searches give only a lower bound."""
        return sum(not np.isfinite(np.median(times)) for times in self.seconds)

    @property
    def log_medians(self) -> Array:
        """The logarithm of each search's median time, in which a miss counts as the budget."""
        return np.log([np.median(np.clip(times, self.least_s, self.budget_s)) for times in self.seconds])

    def estimate(self) -> Estimate:
        """Return the median over seeds, and its geometric mean over searches."""
        times = np.concatenate(self.seconds)
        estimate = PooledTimes([[self]]).estimate()._replace(tie_break=self.tie_break)
        if len(self.by_search) == 1 and math.isnan(estimate.bound):
            estimate = estimate._replace(interval=median_interval(times))
        if not self.misses:
            return estimate
        miss = Setback.PARTLY_MISSED if np.isfinite(times).any() else Setback.MISSED
        return estimate._replace(setback=self.setback or miss)

    def compare(self, leader: "Times") -> Gap:
        """Return the ratio of the times. A rival is not behind by less than the spacing of its evaluations."""
        gap = PooledTimes([[self]]).compare(PooledTimes([[leader]]))
        if self.misses or leader.misses:
            return gap
        if gap.verdict is Verdict.BEHIND and not self.is_later(leader):
            gap = gap._replace(verdict=Verdict.OPEN)
        if self.by_search == leader.by_search:
            return gap._replace(interval=Interval(1.0, 1.0, 1.0))
        if len(self.by_search) > 1:
            return gap
        ratio = efficiency.ratio(float(np.median(self.seconds)), float(np.median(leader.seconds)))
        return gap._replace(interval=divide_medians(*self.by_search, *leader.by_search)._replace(value=ratio))

    def is_later(self, leader: "Times") -> bool:
        """Return whether the spacing of its evaluations does not explain that it comes after another."""
        return not self.estimate().cost - self.resolution_s < leader.estimate().cost * (1 - ROUNDING)

    def subtract_logarithms(self, leader: "Times") -> dict[tuple[int, int], float]:
        """Return the logarithm of its time over the leader's, by search and common seed."""
        pairs = _pair_runs(self.by_search, leader.by_search)
        times = np.reshape(list(pairs.values()), (-1, 2))
        spent_s = self.budget_s if math.isfinite(self.budget_s) else max(self.spent_s, leader.spent_s, self.least_s)
        log_times = np.log(penalize_misses(np.maximum(times, self.least_s), spent_s))
        return dict(zip(pairs, log_times[:, 0] - log_times[:, 1], strict=True))


class PooledTimes(NamedTuple):
    """Geometric means over workloads and searches. Contenders with fewer missed searches come first."""

    strata: Sequence[Sequence[Times]]  # the workloads; those in one stratum are not independent, and count as one

    @property
    def log_medians(self) -> list[Array]:
        """Those of each stratum, for the searches that all its workloads have."""
        by_search = [zip(*(times.log_medians for times in stratum), strict=False) for stratum in self.strata]
        return [np.mean(list(searches), axis=1) for searches in by_search]

    @property
    def missed_share(self) -> float:
        """The share of all searches that give only a lower bound."""
        return self.misses / sum(len(times.by_search) for stratum in self.strata for times in stratum)

    @property
    def misses(self) -> int:
        """Their number."""
        return sum(times.misses for stratum in self.strata for times in stratum)

    def estimate(self) -> Estimate:
        """Return the geometric mean; after a miss it is a bound, and the time is infinite if half have missed."""
        mean_s = float(np.exp(np.mean([stratum.mean() for stratum in self.log_medians])))
        cost = math.inf if math.isnan(mean_s) else mean_s
        estimate = Estimate(UNKNOWN, cost, self.misses, tier_limit=TIER * cost)
        if not self.misses:
            return estimate._replace(interval=_average_logarithms(self.log_medians), resolution=SAME_TIME * cost)
        return estimate._replace(
            interval=UNKNOWN._replace(value=cost if self.missed_share < 0.5 else math.inf),
            setback=Setback.PARTLY_MISSED if self.missed_share < 1 else Setback.MISSED,
            bound=cost if math.isfinite(cost) else math.nan,
        )

    def compare(self, leader: "PooledTimes") -> Gap:
        """Return the ratio of the times. After a miss it is a bound, and unknown if that would say nothing."""
        margin = math.log(MARGIN)
        gap = judge_differences(self._subtract_logarithms(leader), self.strata[0][0].luck, margin, lead=margin)
        if leader.misses or not np.isfinite(np.concatenate(self.log_medians)).all():
            return gap
        ratio = _average_logarithms(list(map(np.subtract, self.log_medians, leader.log_medians, strict=True)))
        if not self.misses:
            return gap._replace(interval=ratio)
        bound = ratio.value if ratio.value >= 1 else math.nan
        return gap._replace(interval=UNKNOWN._replace(value=bound), bound=bound)

    def _subtract_logarithms(self, leader: "PooledTimes") -> Array:
        """Return the mean over the strata for each search and seed that all workloads have."""
        strata = []
        for own, of_leader in zip(self.strata, leader.strata, strict=True):
            strata.append(_average_runs(list(map(Times.subtract_logarithms, own, of_leader, strict=True))))
        return np.array(list(_average_runs(strata).values()))


class Finals(NamedTuple):
    """The final values on one workload. A contender with a diverged run comes after all without one."""

    by_search: Sequence[BySeed]
    sign: int  # turns a value into a cost
    luck: float | None = None  # what its search's best setting could still gain; None: there was no search
    setback: Setback | None = None  # by how the runs ended
    validated: Sequence[
        BySeed
    ] = ()  # the values of each search's chosen trial, if other samples evaluate the final runs

    @property
    def units(self) -> BySeed:
        """The independent values: the mean of each search, or with an only search one per seed."""
        if len(self.by_search) == 1:
            return self.by_search[0]
        return {i: float(np.mean(list(search.values()))) for i, search in enumerate(self.by_search)}

    def estimate(self) -> Estimate:
        """Return the mean over the units. A tier reaches to the worst unit of its best contender."""
        values = list(self.units.values())
        mean = mean_interval(values)
        cost = self.sign * mean.value if math.isfinite(mean.value) else math.inf
        if self.setback in (Setback.DIVERGED, Setback.NO_RESULT):
            return Estimate(mean, cost, demotion=2, setback=self.setback)
        if math.isinf(cost):
            return Estimate(mean, cost, demotion=2, setback=Setback.NO_RESULT)
        worst = max(self.sign * value for value in values)
        estimate = Estimate(mean, cost, demotion=1 if self.setback else 0, setback=self.setback, tier_limit=worst)
        return estimate._replace(resolution=_measure_last_digit(mean) / 2)

    def compare(self, leader: "Finals") -> Gap:
        """Return the paired difference. Only the leader sets the margin, so that no bad run widens it."""
        mean, leader_mean = self.estimate().interval.value, leader.estimate().interval.value
        if self is leader or not math.isfinite(leader_mean):
            return Gap()
        if not math.isfinite(mean):
            return judge_differences(np.full(sum(map(len, leader.by_search)), np.inf), 0.0, 0.0)
        pairs = self.subtract_costs(leader)
        differences = np.array(list(pairs.values()))
        margin = choose_margin(leader_mean)
        luck = ROUNDING * abs(leader_mean) if leader.luck is None else margin + self.average_luck(leader)
        gap = judge_final_differences(differences, luck, margin)
        if gap.verdict is Verdict.LEVEL and abs(differences.mean()) >= margin:  # a rank test overlooks a few collapses
            gap = gap._replace(verdict=Verdict.OPEN)
        if (
            gap.verdict is Verdict.BEHIND and self.subtract_validated(leader) <= luck
        ):  # all seeds share the test samples
            gap = gap._replace(verdict=Verdict.OPEN, is_unconfirmed=True)
        paired = subtract_paired(self.units, leader.units)
        return gap._replace(interval=paired if pairs else UNKNOWN._replace(value=mean - leader_mean), margin=margin)

    def average_luck(self, other: "Finals") -> float:
        """Return what a search could still gain. Each has few repeated trials to tell that, so both count."""
        return ((self.luck or 0.0) + (other.luck or 0.0)) / 2

    def subtract_costs(self, other: "Finals") -> dict[tuple[int, int], float]:
        """Return by how much it is worse than another, by search and common seed."""
        pairs = _pair_runs(self.by_search, other.by_search)
        return {run: self.sign * (value - of_other) for run, (value, of_other) in pairs.items()}

    def subtract_validated(self, other: "Finals") -> float:
        """Return by how much its chosen trials are worse than another's, over common seeds; NaN without any."""
        pairs = _pair_runs(self.validated, other.validated).values()
        differences = [value - of_other for value, of_other in pairs if math.isfinite(value - of_other)]
        return self.sign * fmean(differences) if differences else math.nan

    def judge(self, reference: "Finals") -> str | None:
        """Return the verdict against any other contender, of which it may also be ahead; None with too few seeds."""
        is_better = self.estimate().order < reference.estimate().order
        gap = reference.compare(self) if is_better else self.compare(reference)
        if gap.verdict is Verdict.UNTESTED:
            return None
        return str(Verdict.AHEAD if is_better and gap.verdict is Verdict.BEHIND else gap.verdict)


def judge_final_differences(differences: Array, luck: float, margin: float) -> Gap:
    """Return the verdict on differences of final values, for which three seeds may suffice."""
    if differences.size < FEWEST:
        return judge_few_differences(differences, luck, least_noise=margin / 4)
    return judge_differences(differences, luck, margin)


def choose_margin(value: float) -> float:
    """Return the largest round number, such as 0.001, 0.002 or 0.005, that is a `SMALL` share of a value at most."""
    if not value:
        return 0.0
    most = Decimal(f"{SMALL * abs(value):.6g}")
    round_numbers = [Decimal(digit).scaleb(most.adjusted()) for digit in (1, 2, 5)]
    return float(max(number for number in round_numbers if number <= most))


def _measure_last_digit(mean: Interval) -> float:
    """Return the unit of a mean's fourth digit, or of the second digit of its interval if that is larger."""
    sizes = [abs(mean.value) / 1000, (mean.high - mean.low) / 20]
    return max((10.0 ** math.floor(math.log10(size)) for size in sizes if size > 0), default=0.0)


def divide_medians(above: BySeed, below: BySeed) -> Interval:
    """Return the ratio of median costs over common seeds; without common seeds over all, without an interval."""
    if common := [seed for seed in above if seed in below]:
        return median_ratio_interval([above[seed] for seed in common], [below[seed] for seed in common])
    ratio = efficiency.ratio(float(np.median(list(above.values()))), float(np.median(list(below.values()))))
    return UNKNOWN._replace(value=ratio)


def subtract_paired(values: BySeed, others: BySeed) -> Interval:
    """Return the mean difference over common seeds."""
    common = [seed for seed in values if seed in others]
    return paired_difference([values[seed] for seed in common], [others[seed] for seed in common])


def _pair_runs(rival: Sequence[BySeed], leader: Sequence[BySeed]) -> dict[tuple[int, int], tuple[float, float]]:
    """Return the scores of two contenders by search and common seed."""
    pairs = {}
    for search, (own, of_leader) in enumerate(zip(rival, leader, strict=False)):
        for seed, leader_score in of_leader.items():
            if seed in own or not own:
                pairs[search, seed] = own.get(seed, math.inf), leader_score
    return pairs


def _average_runs(workloads: Sequence[Mapping[tuple[int, int], float]]) -> dict[tuple[int, int], float]:
    common = [run for run in workloads[0] if all(run in workload for workload in workloads)]
    return {run: sum(workload[run] for workload in workloads) / len(workloads) for run in common}


def _average_logarithms(strata: Sequence[Array]) -> Interval:
    return Interval(*np.exp(tiers.estimate(strata)).tolist())

"""The statistics behind a ranking. They differ in their unit of observation, and in what a miss counts as.

| evidence | unit | test | a miss counts as |
|---|---|---|---|
| `PairedTimes` | seed | sign test | infinite |
| `PairedFinals` | seed | paired t-test | |
| `SearchedTimes`, `SearchedFinals` | final run | signed-rank test, beyond the searches' luck | over the budget |
| `PooledWorkloads` | search, over workloads | rank test | the budget, a lower bound |
"""

import math
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import numpy as np

from distopt.analysis.goal import SPAN, Goal
from distopt.analysis.standings import Doubt, Estimate, Gap, Setback
from distopt.metrics import efficiency, looks, tiers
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

LUCK = math.log(1.2)  # by which the search alone may lengthen a method's time, as a logarithm
MARGIN = 1.25  # ratio within which two times are level
MISS = 1.25  # times the budget, with which a run counts that misses the target
BySeed = Mapping[int, float]
Searches = Sequence[Sequence[float]]  # the scores of each search's final runs; the worst if it chose no setting


class Seeds(NamedTuple):
    """A score for each seed."""

    values: BySeed
    setback: Setback | None = None  # by how the runs ended
    resolution_s: float = 0.0  # by which a time may be late
    tie_break: tuple[float, ...] = ()

    @classmethod
    def number(cls, values: Sequence[float]) -> "Seeds":
        """Return scores that are paired by their positions."""
        return cls(dict(enumerate(values)))


class PairedTimes:
    """Median times. With too few common seeds for a test, a lead is clear if it holds with each of them."""

    def estimate(self, scores: Seeds) -> Estimate:
        """Return the median time."""
        times = list(scores.values.values())
        median = median_interval(times)
        if math.isfinite(median.value):
            return Estimate(median, median.value, tie_break=scores.tie_break)
        return Estimate(median, math.inf, setback=scores.setback or _classify_miss(times), tie_break=scores.tie_break)

    def compare(self, scores: Seeds, leader: Seeds) -> Gap:
        """Return the ratio of the median times, with an interval from the common seeds."""
        time_s, leader_s = self.estimate(scores).cost, self.estimate(leader).cost
        if not (scores.values and leader.values):
            return Gap()
        paired = divide_medians(scores.values, leader.values)
        gap = Gap(paired._replace(value=efficiency.ratio(time_s, leader_s)), is_significant=paired.low > 1)
        is_tested = len(scores.values.keys() & leader.values.keys()) >= FEWEST
        is_clear = gap.is_significant if is_tested else _is_always_worse(scores.values, leader.values, sign=1)
        is_within_resolution = time_s - scores.resolution_s < leader_s
        if is_within_resolution and (is_clear or time_s == leader_s):
            return gap._replace(doubt=Doubt.EVALUATIONS)
        is_level = paired.low > 1 / MARGIN and paired.high < MARGIN
        return gap if is_clear else gap._replace(doubt=Doubt.LEVEL if is_level else Doubt.VARIANCE)


class PairedFinals(NamedTuple):
    """Mean final values. An entry with a diverged run comes after all without one."""

    sign: int  # turns a value into a cost

    def estimate(self, scores: Seeds) -> Estimate:
        """Return the mean final value."""
        mean = mean_interval(list(scores.values.values()))
        cost = self.sign * mean.value if math.isfinite(mean.value) else math.inf
        if scores.setback in (Setback.DIVERGED, Setback.NO_RESULT):
            return Estimate(mean, cost, demotion=2, setback=scores.setback)
        if math.isinf(cost):
            return Estimate(mean, cost, demotion=2, setback=Setback.NO_RESULT)
        return Estimate(mean, cost, demotion=1 if scores.setback else 0, setback=scores.setback)

    def compare(self, scores: Seeds, leader: Seeds) -> Gap:
        """Return the difference of the means, with an interval from the common seeds."""
        mean, leader_mean = self.estimate(scores).interval.value, self.estimate(leader).interval.value
        if scores is leader or not math.isfinite(mean + leader_mean):
            return Gap()
        paired, p_value = subtract_paired(scores.values, leader.values)
        if scores.values.keys() != leader.values.keys():
            paired = paired._replace(value=mean - leader_mean)
        is_significant = min(self.sign * paired.low, self.sign * paired.high) > 0
        is_tested = math.isfinite(paired.low)
        is_clear = is_significant if is_tested else _is_always_worse(scores.values, leader.values, self.sign)
        return Gap(paired, None if is_clear else Doubt.VARIANCE, is_significant, p_value=p_value)


class Strata(NamedTuple):
    """The logarithm of each search's time, on each of some independent workloads."""

    log_times: Sequence[Array]
    misses: int  # how many searches give only a lower bound
    searches: int


class PooledWorkloads:
    """Geometric means over workloads and searches. Entries with fewer missed searches come first."""

    def estimate(self, scores: Strata) -> Estimate:
        """Return the geometric mean; after a miss it is a bound, and the time is infinite if half have missed."""
        cost = float(np.mean([np.mean(stratum) for stratum in scores.log_times]))
        estimate = Estimate(UNKNOWN, cost, scores.misses, tier_limit=cost + tiers.MARGIN)
        if not scores.misses:
            return estimate._replace(interval=_average_logarithms(scores.log_times))
        bound = float(np.exp(cost))
        return estimate._replace(
            interval=UNKNOWN._replace(value=bound if 2 * scores.misses < scores.searches else math.inf),
            setback=Setback.PARTLY_MISSED if scores.misses < scores.searches else Setback.MISSED,
            bound=bound if math.isfinite(bound) else math.nan,
        )

    def compare(self, scores: Strata, leader: Strata) -> Gap:
        """Return the ratio of the times. After a miss it is a bound, and unknown if that would say nothing."""
        units, leader_units = average_strata(scores.log_times), average_strata(leader.log_times)
        is_significant = tiers.beats(leader_units, units)
        is_clear = is_significant if len(units) >= tiers.FEWEST_UNITS else (units - leader_units > LUCK).all()
        gap = Gap(UNKNOWN, None if is_clear else Doubt.VARIANCE, is_significant)
        if leader.misses or not np.isfinite(np.concatenate(scores.log_times)).all():
            return gap
        ratio = _average_logarithms(list(map(np.subtract, scores.log_times, leader.log_times)))
        if not scores.misses:
            is_level = is_clear and math.log(ratio.value) <= tiers.MARGIN
            return gap._replace(interval=ratio, doubt=Doubt.LEVEL if is_level else gap.doubt)
        bound = ratio.value if ratio.value >= 1 else math.nan
        return gap._replace(interval=UNKNOWN._replace(value=bound), bound=bound)


class SearchedTimes(NamedTuple):
    """The times of a tuning on one workload. With a single search, intervals are over its final seeds."""

    goal: Goal

    @property
    def _least_s(self) -> float:
        return (self.goal.horizon or 0.0) / SPAN or float(np.finfo(np.float32).eps)

    def stratify(self, searches: Searches) -> Strata:
        """Return each search's median time, in which a miss counts as the budget."""
        medians = [np.median(np.clip(times, self._least_s, self.goal.within or np.inf)) for times in searches]
        misses = sum(not math.isfinite(median_interval(times).value) for times in searches)
        return Strata([np.log(medians)], misses, len(searches))

    def estimate(self, scores: Searches) -> Estimate:
        """Return the median over seeds, and its geometric mean over searches."""
        estimate = PooledWorkloads().estimate(self.stratify(scores))
        if estimate.setback:
            return estimate._replace(setback=_classify_miss(np.concatenate(scores)))
        return estimate._replace(interval=median_interval(scores[0])) if len(scores) == 1 else estimate

    def compare(self, scores: Searches, leader: Searches) -> Gap:
        """Return the ratio of the times, with the verdict of all paired runs."""
        paired = np.array(_pair_runs(scores, leader))
        longest_s = self.goal.within or paired[np.isfinite(paired)].max(initial=self.goal.horizon or 1.0)
        log_times, leader_log_times = np.log(np.clip(paired, self._least_s, MISS * longest_s))
        gap = judge_differences(log_times - leader_log_times, LUCK, math.log(MARGIN))
        strata, leader_strata = self.stratify(scores), self.stratify(leader)
        pooled = PooledWorkloads().compare(strata, leader_strata)
        if strata.misses or leader_strata.misses:
            return gap._replace(interval=pooled.interval, bound=pooled.bound)
        if list_units(scores, self.goal) == list_units(leader, self.goal):
            return gap._replace(interval=Interval(1.0, 1.0, 1.0))
        if len(scores) > 1:
            return gap._replace(interval=pooled.interval)
        return gap._replace(interval=PairedTimes().compare(Seeds.number(scores[0]), Seeds.number(leader[0])).interval)


class SearchedFinals(NamedTuple):
    """The final values of a tuning on one workload. A tier reaches to the worst unit of its best entry."""

    goal: Goal
    trial_seeds: int = 2

    def estimate(self, scores: Searches) -> Estimate:
        """Return the mean over the units."""
        units = list_units(scores, self.goal)
        estimate = PairedFinals(self.goal.sign).estimate(Seeds.number(units))
        return estimate._replace(tier_limit=max(self.goal.sign * value for value in units))

    def compare(self, scores: Searches, leader: Searches) -> Gap:
        """Return the paired difference, with the verdict of all paired runs.

        Luck and margin are the noise of a search: the standard deviation of the difference between two trials.
        """
        units, leader_units = list_units(scores, self.goal), list_units(leader, self.goal)
        if scores is leader or not np.isfinite(leader_units).all():
            return Gap()
        if not np.isfinite(units).all():
            return Gap(is_significant=True)
        values, leader_values = _pair_runs(scores, leader)
        variance = sum(np.mean([np.var(runs, ddof=len(runs) > 1) for runs in own]) for own in (scores, leader))
        noise = max(math.sqrt(variance / self.trial_seeds), ROUNDING * float(np.abs(leader_values).max()))
        verdict = judge_differences(self.goal.sign * (values - leader_values), noise, noise)
        gap = PairedFinals(self.goal.sign).compare(Seeds.number(units), Seeds.number(leader_units))
        return verdict._replace(interval=gap.interval, p_value=gap.p_value, margin=noise)


def judge_differences(differences: Array, luck: float, margin: float) -> Gap:
    """Return whether a rival is behind, level or open, given its paired costs less the leader's.

    With too few pairs for a test, a rival is behind if each of them says so, but not significantly.
    """
    is_tested = differences.size >= FEWEST
    if looks.exceeds(differences, luck):
        return Gap(is_significant=is_tested)
    is_level = is_tested and looks.exceeds(differences, -margin) and looks.exceeds(-differences, -margin)
    return Gap(doubt=Doubt.LEVEL if is_level else Doubt.VARIANCE)


def _pair_runs(scores: Searches, leader: Searches) -> tuple[Array, Array]:
    """Return the scores of two contenders on their common seeds. A search without a setting misses with every seed."""
    pairs: list[tuple[float, float]] = []
    for own, of_leader in zip(scores, leader, strict=False):
        has_setting = len(own) > 1 or math.isfinite(own[0])
        pairs += zip(own if has_setting else [own[0]] * len(of_leader), of_leader, strict=False)
    values, leader_values = np.array(pairs, np.float64).T
    return values, leader_values


def list_units(searches: Searches, goal: Goal) -> list[float]:
    """Return a contender's independent values: one per search, or with a single search one per final seed."""
    return [goal.interval(values).value for values in searches] if len(searches) > 1 else list(searches[0])


def divide_medians(above: BySeed, below: BySeed) -> Interval:
    """Return the ratio of median costs over common seeds; without common seeds over all, without an interval."""
    if common := [seed for seed in above if seed in below]:
        return median_ratio_interval([above[seed] for seed in common], [below[seed] for seed in common])
    ratio = efficiency.ratio(float(np.median(list(above.values()))), float(np.median(list(below.values()))))
    return UNKNOWN._replace(value=ratio)


def subtract_paired(values: BySeed, others: BySeed) -> tuple[Interval, float]:
    """Return the mean difference over common seeds, and its p-value."""
    common = [seed for seed in values if seed in others]
    return paired_difference([values[seed] for seed in common], [others[seed] for seed in common])


def average_strata(strata: Sequence[Array]) -> Array:
    """Return the mean of each repetition that all strata have."""
    return np.asarray(np.mean(list(zip(*strata, strict=False)), axis=1))


def _average_logarithms(strata: Sequence[Array]) -> Interval:
    mean, _ = tiers.estimate(strata)
    return Interval(*np.exp(mean).tolist())


def _is_always_worse(values: BySeed, others: BySeed, sign: int) -> bool:
    """Return whether values are worse than others with each common seed, or without any in every pair."""
    if common := values.keys() & others.keys():
        return all(sign * values[seed] > sign * others[seed] for seed in common)
    return min(sign * value for value in values.values()) > max(sign * value for value in others.values())


def _classify_miss(times: Sequence[float] | Array) -> Setback:
    return Setback.PARTLY_MISSED if np.isfinite(times).any() else Setback.MISSED

"""A method against the best baseline of each condition, and its verdict for each class of links."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import product
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from distopt.advice.benchmark_analysis.searches import SYNCHRONOUS, Searched
from distopt.advice.benchmark_analysis.speedups import Choice, choose_settings, collect_crossings, collect_times
from distopt.analysis.evidence import LUCK, Times
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.analysis.verdicts import bound_differences
from distopt.metrics.statistics import UNKNOWN, Array, Interval

KEYS = ["optimizer", "workload", "cluster", "ratio", "target"]  # of a row
INEQUALITIES = ["missing_windows", "compressing_baseline"]  # the columns that say what only baselines had
FASTER, SLOWER, UNDECIDED = "faster", "slower", "undecided"
LINK_CLASSES = FAST, MEDIUM, SLOW = "fast", "medium", "slow"
FAST_UP_TO = 1  # exchange time / step time
SLOW_FROM = 30
NEARLY_FREE = 0.1


class Gain(NamedTuple):
    """By which factor a method is faster than a rival."""

    interval: Interval = UNKNOWN

    @property
    def verdict(self) -> str:
        """Faster if the rival is behind, and slower if the method is."""
        if self.interval.low > 1:
            return FASTER
        return SLOWER if self.interval.high < 1 or self.interval.value == 0 else UNDECIDED

    @property
    def detectable(self) -> float:
        """The gain from which runs with this spread are called faster."""
        return self.interval.value / self.interval.low


NO_GAIN = Gain()


class Duel(NamedTuple):
    """A method under one condition, against its rival: the fastest comparable baseline."""

    workload: str
    cluster: str
    ratio: float
    target: float
    baseline: str
    logarithms: Array  # of the baseline's time over the method's, for each search and seed
    missing_windows: Collection[int] = ()  # that the rival uses, and the method was not given
    compressing_baseline: str | None = None  # that is faster than the rival, and is left out because it compresses


class Grid(NamedTuple):
    """The conditions of a score."""

    targets: Mapping[str, float]  # by workload
    clusters: Sequence[str]
    ratios: Sequence[float]
    equal_clusters: Sequence[str] = ()  # all of the benchmark whose workers are equally fast, and never fail


class NamedGain(NamedTuple):
    """A gain, and the baseline or the workloads that it is of."""

    name: str | None = None
    gain: Gain = NO_GAIN


class Judgement(NamedTuple):
    """What is said of a method over several conditions; the default says nothing."""

    by_class: Mapping[str, Gain] = {}
    score: Gain = NO_GAIN
    uncompressed: Gain = NO_GAIN
    strongest: NamedGain = NamedGain()
    synchronous: NamedGain = NamedGain()
    #: the classes that it loses only to a withheld window or to challengers, if at all
    handicapped: Collection[str] = ()

    def decide_class(self, links: str) -> str | None:
        """Return the verdict in a class of links. A narrower search can only understate a gain, so it is no loss."""
        if links not in self.by_class:
            return None
        verdict = self.by_class[links].verdict
        return UNDECIDED if verdict == SLOWER and links in self.handicapped else verdict


def classify_links(ratio: float) -> str:
    """Return the class of links that have a ratio of exchange time to step time."""
    if ratio <= FAST_UP_TO:
        return FAST
    return SLOW if ratio >= SLOW_FROM else MEDIUM


def list_duels(method: Sequence[Searched], baselines: Sequence[Searched], grid: Grid) -> Iterator[Duel]:
    """Yield a method's duel under each condition in which a baseline with the same searches reaches the target.

    A method that does not compress meets only baselines that do not either.
    """
    left_out = set() if method[0].compresses else {searched.optimizer for searched in baselines if searched.compresses}
    for workload, target in grid.targets.items():
        searches = [searched for searched in (*method, *baselines) if searched.workload == workload]
        crossings = collect_crossings(searches, target)
        for cluster, (index, ratio) in product(grid.clusters, enumerate(grid.ratios)):
            choices = choose_settings(crossings, cluster, index)
            times = collect_times(choices)
            entered = times.pop(method[0].optimizer)
            paired = [label for label in times if len(choices[label]) == len(choices[method[0].optimizer])]
            medians = {label: float(np.median(times[label].seconds)) for label in paired}
            reached = [label for label in sorted(medians, key=medians.__getitem__) if medians[label] < np.inf]
            if rival := next((label for label in reached if label not in left_out), None):
                logarithms = compute_logarithms(times[rival], entered)
                windows = [] if rival == ONE_WORKER_LABEL else _list_missing_windows(method[0], choices[rival])
                compressing = None if reached[0] == rival else reached[0]
                yield Duel(workload, cluster, ratio, target, rival, logarithms, windows, compressing)


def compute_logarithms(baseline: Times, method: Times) -> Array:
    """Return the logarithms of paired ratios of times; −∞ if the method's median run misses the target."""
    logarithms = np.array([*baseline.subtract_logarithms(method).values()])
    return np.full(logarithms.shape, -np.inf) if method.misses else logarithms


def _list_missing_windows(method: Searched, rival: Sequence[Choice]) -> list[int]:
    """Return the windows that a rival's searches have chosen, and that the user has withheld from a method."""
    chosen = {choice.crossings.result.window for choice in rival if choice.crossings and np.isfinite(choice.steps)}
    return sorted(chosen.difference(method.given_windows)) if method.given_windows else []


def compute_score(duels: Sequence[Duel]) -> Gain:
    """Return the geometric mean of the gains. The conditions of a workload share their runs, so they count once."""
    by_workload: dict[str, list[Array]] = {}
    for duel in duels:
        by_workload.setdefault(duel.workload, []).append(duel.logarithms)
    return pool_gains([np.mean(each, axis=0) for each in by_workload.values()]) if duels else NO_GAIN


def pool_gains(by_workload: Sequence[Array]) -> Gain:
    """Return the gain over workloads of equal weight, from the logarithms of their paired ratios.

    Those of each workload are aligned at the common mean, so that the test sees only how much seeds differ.
    """
    mean = np.mean([logarithms.mean() for logarithms in by_workload])
    if np.isinf(mean):
        return Gain(UNKNOWN._replace(value=0.0))
    aligned = np.concatenate([logarithms - logarithms.mean() + mean for logarithms in by_workload])
    return Gain(Interval(*np.exp(bound_differences(aligned, LUCK)).tolist()))


def score_classes(duels: Sequence[Duel]) -> dict[str, Gain]:
    """Return the score in each class of links that has duels."""
    by_class = {links: [duel for duel in duels if classify_links(duel.ratio) == links] for links in LINK_CLASSES}
    return {links: compute_score(members) for links, members in by_class.items() if members}


def compare_with_strongest(method: Sequence[Searched], baselines: Sequence[Searched], grid: Grid) -> NamedGain:
    """Return a method's lowest score against one baseline, among those that reach the target most often."""
    duels_by_label = {}
    for label in dict.fromkeys(searched.optimizer for searched in baselines):
        rival = [searched for searched in baselines if searched.optimizer == label]
        duels_by_label[label] = [*list_duels(method, rival, grid)]
    most = max(map(len, duels_by_label.values()), default=0)
    scores = [NamedGain(label, compute_score(duels)) for label, duels in duels_by_label.items() if len(duels) == most]
    scores = [score for score in scores if score.gain.interval.value > 0]  # a method that misses has 0 against all
    return min(scores, key=lambda score: score.gain.interval.value, default=NamedGain())


def compare_without_communication(method: Sequence[Searched], baselines: Sequence[Searched], grid: Grid) -> NamedGain:
    """Return the gain over synchronous SGD on equal workers and nearly free links.

    It is that of all workloads together or of a single one, whichever has the highest lower bound.
    """
    synchronous = [searched for searched in baselines if searched.method == SYNCHRONOUS]
    duels = [*list_duels(method, synchronous, grid._replace(clusters=grid.equal_clusters[:1]))]
    duels = [duel for duel in duels if duel.ratio == min(grid.ratios) <= NEARLY_FREE]
    groups = {duel.workload: [duel] for duel in duels}
    if len(groups) > 1:
        groups[" and ".join(groups)] = duels
    gains = [NamedGain(workloads, compute_score(group)) for workloads, group in groups.items()]
    return max(gains, key=lambda named: np.nan_to_num(named.gain.interval.low), default=NamedGain())


def judge_method(method: Sequence[Searched], baselines: Sequence[Searched], grid: Grid) -> Judgement:
    """Return the judgement of a method's searches; an empty one if they had another inner optimizer."""
    if any(searched.has_other_inner for searched in method):
        return Judgement()
    duels = [*list_duels(method, baselines, grid)]
    uncompressed = [searched for searched in baselines if not searched.compresses]
    unchallenged = score_classes([*list_duels(method, [*map(Searched.drop_challengers, baselines)], grid)])
    lost = {links for links, gain in unchallenged.items() if gain.verdict == SLOWER}
    lost -= {classify_links(duel.ratio) for duel in duels if duel.missing_windows}
    return Judgement(
        by_class=score_classes(duels),
        score=compute_score(duels),
        uncompressed=compute_score([*list_duels(method, uncompressed, grid)]),
        strongest=compare_with_strongest(method, baselines, grid),
        synchronous=compare_without_communication(method, baselines, grid),
        handicapped=set(LINK_CLASSES) - lost,
    )


def tabulate_verdicts(yours: Sequence[Searched], baselines: Sequence[Searched], grids: Sequence[Grid]) -> pd.DataFrame:
    """Return the `KEYS` and the verdict's columns for each of the user's methods and each condition of some grids."""
    rows = []
    for label, grid in product(dict.fromkeys(searched.optimizer for searched in yours), grids):
        method = [searched for searched in yours if searched.optimizer == label]
        judgement = judge_method(method, baselines, grid)
        for duel in list_duels(method, baselines, grid):
            keys = dict(zip(KEYS, (label, *duel[:4]), strict=True))
            over_best = NamedGain(duel.baseline, compute_score([duel]))
            gains = _describe_gains(over_best, classify_links(duel.ratio), judgement)
            windows = ",".join(map(str, duel.missing_windows)) or None
            rows.append(keys | gains | {"missing_windows": windows, "compressing_baseline": duel.compressing_baseline})
    columns = _describe_gains(NamedGain(), None, Judgement()) | dict.fromkeys(INEQUALITIES)
    types = {"ratio": float, "target": float} | {key: float for key, value in columns.items() if value is not None}
    return pd.DataFrame(rows, columns=[*KEYS, *columns]).astype(types)


def _describe_gains(over_best: NamedGain, links: str | None, judgement: Judgement) -> dict[str, Any]:
    of_class = judgement.by_class.get(str(links), NO_GAIN)
    return {
        "best_baseline": over_best.name,
        **over_best.gain.interval.columns("gain"),
        **judgement.score.interval.columns("score"),
        "verdict": judgement.decide_class(str(links)),
        "detectable": judgement.score.detectable,
        **judgement.uncompressed.interval.columns("score_uncompressed"),
        "links": links,
        **of_class.interval.columns("class_score"),
        "class_detectable": of_class.detectable,
        "strongest_baseline": judgement.strongest.name,
        **judgement.strongest.gain.interval.columns("gain_over_strongest"),
        "synchronous_workloads": judgement.synchronous.name,
        **judgement.synchronous.gain.interval.columns("gain_over_synchronous"),
    }

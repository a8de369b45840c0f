"""A method against the best baseline of each condition, and its score over all conditions."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from distopt.metrics.gains import Gain, estimate_gain
from distopt.metrics.statistics import UNKNOWN, Array
from distopt.search.benchmark.speedups import choose_settings, collect_crossings, stack_times
from distopt.search.benchmark.stored import Searched

KEYS = ["optimizer", "workload", "cluster", "ratio", "target"]  # of a row
PENALTY = 2  # a run that misses counts as this many times the slowest run of both methods
NO_GAIN = Gain(UNKNOWN)


class Duel(NamedTuple):
    """A method under one condition, against the baseline with the least median time there."""

    workload: str
    cluster: str
    ratio: float
    target: float
    baseline: str
    logarithms: Array  # of the baseline's time over the method's, shape (searches, seeds)


class Grid(NamedTuple):
    """The conditions of a score."""

    targets: Mapping[str, float]  # by workload
    clusters: Sequence[str]
    ratios: Sequence[float]


def list_duels(method: Sequence[Searched], baselines: Sequence[Searched], grid: Grid) -> Iterator[Duel]:
    """Yield a method's duel under each condition in which a baseline with the same searches reaches the target."""
    for workload, target in grid.targets.items():
        searches = [searched for searched in (*method, *baselines) if searched.workload == workload]
        crossings = collect_crossings(searches, target)
        runs = max(len(result.curves) for searched in searches for result in searched.results)
        for cluster, (index, ratio) in product(grid.clusters, enumerate(grid.ratios)):
            choices = choose_settings(crossings, cluster, index)
            times = {label: stack_times(by_search, runs) for label, by_search in choices.items()}
            entered = times.pop(method[0].optimizer)
            medians = {label: np.median(each) for label, each in times.items() if each.shape == entered.shape}
            if np.isfinite(min(medians.values(), default=np.inf)):
                best = min(medians, key=medians.__getitem__)
                yield Duel(workload, cluster, ratio, target, best, _compute_logarithms(times[best], entered))


def _compute_logarithms(baseline: Array, method: Array) -> Array:
    """Return the logarithms of paired ratios of times; −∞ if the method's median run misses the target."""
    if np.isinf(np.median(method)):
        return np.full(method.shape, -np.inf)
    times = np.stack([baseline, method])
    times = np.minimum(times, PENALTY * times[np.isfinite(times)].max())
    return np.asarray(np.log(times[0] / times[1]))


def compute_score(duels: Sequence[Duel]) -> Gain:
    """Return the geometric mean of the gains. The conditions of a workload share their runs, so they count once."""
    by_workload: dict[str, list[Array]] = {}
    for duel in duels:
        by_workload.setdefault(duel.workload, []).append(duel.logarithms)
    return estimate_gain([np.mean(each, axis=0) for each in by_workload.values()]) if duels else NO_GAIN


def tabulate_verdicts(yours: Sequence[Searched], baselines: Sequence[Searched], grids: Sequence[Grid]) -> pd.DataFrame:
    """Return the `KEYS` and the verdict's columns for each of the user's methods and each condition of some grids."""
    rows = []
    uncompressed = [searched for searched in baselines if not searched.compresses]
    for label, grid in product(dict.fromkeys(searched.optimizer for searched in yours), grids):
        method = [searched for searched in yours if searched.optimizer == label]
        duels = [*list_duels(method, baselines, grid)]
        scores = compute_score(duels), compute_score([*list_duels(method, uncompressed, grid)])
        if any(searched.has_other_inner for searched in method):
            scores = NO_GAIN, NO_GAIN
        for duel in duels:
            keys = dict(zip(KEYS, (label, *duel[:4]), strict=True))
            rows.append(keys | _describe_gains(duel.baseline, compute_score([duel]), *scores))
    columns = _describe_gains(None, NO_GAIN, NO_GAIN, NO_GAIN)
    types = {"ratio": float, "target": float} | {key: float for key, value in columns.items() if value is not None}
    return pd.DataFrame(rows, columns=[*KEYS, *columns]).astype(types)


def _describe_gains(baseline: str | None, gain: Gain, score: Gain, uncompressed: Gain) -> dict[str, Any]:
    return {
        "best_baseline": baseline,
        **gain.interval.columns("gain"),
        **score.interval.columns("score"),
        "verdict": None if score is NO_GAIN else score.verdict,
        "detectable": score.detectable,
        **uncompressed.interval.columns("score_uncompressed"),
    }

"""Speed-ups over one worker under each condition, for any target that the stored curves contain."""

from collections.abc import Mapping, Sequence
from itertools import chain, product
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from distopt.advice.benchmark_analysis.searches import SYNCHRONOUS, TRAINED, Problem, Result, Searched
from distopt.advice.curves import choose_easier_targets
from distopt.advice.result import MISSED, compute_speedup
from distopt.analysis.evidence import Times
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.analysis.standings import ANY_TIME, Entry, Place, Standings, rank
from distopt.analysis.verdicts import Verdict
from distopt.errors import ConfigError


class Crossings(NamedTuple):
    """A tuned setting, and where each of its curves reaches a target."""

    result: Result
    x: list[float]
    inner: str = ""  # the name of its inner optimizer, if it reached the benchmark's target
    is_challenger: bool = False


ByMethod = dict[str, list[list[Crossings]]]  # by label, those of each search in order


class Choice(NamedTuple):
    """The fastest setting of one search under one condition."""

    times: list[float]  # of its runs, in steps
    crossings: Crossings | None  # None: no setting can run there

    @property
    def steps(self) -> float:
        """The median of its times."""
        return float(np.median(self.times))


def require_easier(problem: Problem, targets: Sequence[float]) -> None:
    """Raise ConfigError for a target that the curves do not contain."""
    for target in targets:
        if problem.sign * target < problem.sign * problem.target:
            raise ConfigError(
                f"target={target:g}: is harder than the benchmark's {problem.target:g}, where the stored curves end; "
                f"give an easier value of {problem.metric}, or define a benchmark of your own"
            )


def list_easier_targets(searches: Sequence[Searched]) -> list[float]:
    """Return some values that one worker's median run on a workload passed on its way, the hardest first."""
    alone = [searched.results[0] for searched in searches if searched.optimizer == ONE_WORKER_LABEL]
    curves = [curve for result in alone for curve in result.curves]
    return choose_easier_targets(curves, searches[0].problem.target, searches[0].problem.better)


def tabulate_speedups(
    searches: Sequence[Searched], clusters: Sequence[str], ratios: Sequence[float], target: float
) -> pd.DataFrame:
    """Return a row per method and condition, from the searches on one workload, among them those of one worker.

    Each condition is ranked as an advice is. A method has the runs of each search's fastest setting there.
    """
    rows, crossings = [], collect_crossings(searches, target)
    for cluster, (index, ratio) in product(clusters, enumerate(ratios)):
        choices = choose_settings(crossings, cluster, index)
        standings = rank(ANY_TIME, [Entry(label, times) for label, times in collect_times(choices).items()])
        places = {place.name: place for place in standings.places}
        for label, by_search in choices.items():
            about = {"optimizer": label, "workload": searches[0].workload, "cluster": cluster, "ratio": ratio}
            columns = _describe_time(places[label], standings) | _describe_setting(by_search, places[label])
            rows.append(about | {"target": target} | columns | {"standing": _name_standing(places[label])})
    return pd.DataFrame(rows)


def collect_times(choices: Mapping[str, Sequence[Choice]]) -> dict[str, Times]:
    """Return each method's times under one condition, with all its searches as one, paired by search and seed.

    A search that missed has one run, and counts as much as any other.
    """
    runs = max(len(choice.times) for choice in chain(*choices.values()))
    times = {}
    for label, by_search in choices.items():
        in_order = np.concatenate([np.resize(choice.times, runs) for choice in by_search])
        times[label] = Times([dict(enumerate(in_order.tolist()))])
    return times


def _name_standing(place: Place) -> str:
    if not place.estimate.can_lead:
        return str(Verdict.BEHIND)
    return "leads" if place.is_leader else str(place.gap.verdict)


def compute_step_saving(baselines: Sequence[Searched], target: float) -> float:
    """Return one worker's steps to a target over those of synchronous SGD; NaN unless both have reached it."""
    alone = _count_fewest_steps([searched for searched in baselines if searched.optimizer == ONE_WORKER_LABEL], target)
    together = _count_fewest_steps([searched for searched in baselines if searched.method == SYNCHRONOUS], target)
    return alone / together if 0 < together < np.inf and alone < np.inf else np.nan


def _count_fewest_steps(searches: Sequence[Searched], target: float) -> float:
    """Return the median local steps to a target of a method whose updates are rounds, at each search's best window."""
    steps: list[float] = []
    for searched in searches:
        settings = [setting for setting in find_crossings(searched, target) if setting.result.basis != TRAINED]
        by_window = [[x * setting.result.window for x in setting.x] for setting in settings]
        if by_window:
            steps += by_window[int(np.argmin([np.median(runs) for runs in by_window]))]
    return float(np.median(steps)) if steps else np.inf


def collect_crossings(searches: Sequence[Searched], target: float) -> ByMethod:
    """Return the crossings of the searches on one workload."""
    by_method: ByMethod = {}
    for searched in sorted(searches, key=lambda searched: searched.search):
        by_method.setdefault(searched.optimizer, []).append(find_crossings(searched, target))
    return by_method


def choose_settings(crossings: ByMethod, cluster: str, index: int) -> dict[str, list[Choice]]:
    """Return the fastest setting of each search of each method on a cluster, at the ratio with an index."""
    return {
        label: [choose_setting(settings, cluster, index) for settings in by_search]
        for label, by_search in crossings.items()
    }


def find_crossings(searched: Searched, target: float) -> list[Crossings]:
    """Return where the curves of each of a search's settings reach a target."""
    crossings = []
    for result in searched.results:
        x = [curve.find_crossing(target, searched.problem.better) for curve in result.curves]
        crossings.append(Crossings(result, x, searched.find_inner(result), searched.is_challenger(result)))
    return crossings


def choose_setting(settings: Sequence[Crossings], cluster: str, index: int) -> Choice:
    """Return the setting with the least median time on a cluster, at the ratio with an index."""
    options = [
        Choice([x * pace for x in crossings.x], crossings)
        for crossings in settings
        if cluster in crossings.result.paces and (pace := crossings.result.paces[cluster][index]) is not None
    ]
    return min(options, key=lambda choice: (choice.steps, min(choice.times)), default=Choice([np.inf], None))


def _describe_time(place: Place, standings: Standings) -> dict[str, float]:
    """Return the columns of a method's time and speed-up, which is 0 if only one worker reaches the target."""
    speedup = compute_speedup(place, standings)
    del speedup["speedup_bound"]
    if place.estimate.can_lead:
        return speedup | {"steps": place.estimate.interval.value}
    alone = standings.find_place(ONE_WORKER_LABEL)
    return speedup | {"speedup": 0.0 if alone and alone.estimate.can_lead else np.nan, "steps": np.inf}


def _describe_setting(choices: Sequence[Choice], place: Place) -> dict[str, Any]:
    """Return the columns of a method's setting, which is that of the search with the median time."""
    columns: dict[str, Any] = {"searches": len(choices)}
    typical = sorted(choices, key=lambda choice: choice.steps)[(len(choices) - 1) // 2].crossings
    if typical is None or not place.estimate.can_lead:
        unchosen = dict.fromkeys(("setting", "inner", "command"), "")
        return columns | {"basis": MISSED, "window": np.nan, "rounds": np.nan, "challenger": False} | unchosen
    result = typical.result
    rounds = float(np.median(typical.x)) / result.updates_per_round if result.updates_per_round else np.nan
    columns |= {"basis": result.basis, "window": result.window, "rounds": rounds, "challenger": typical.is_challenger}
    return columns | {"setting": result.setting, "inner": typical.inner, "command": result.command}

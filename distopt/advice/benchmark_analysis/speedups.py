"""Speed-ups over one worker under each condition, for any target that the stored curves contain."""

from collections.abc import Mapping, Sequence
from itertools import product
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from distopt.advice.benchmark_analysis.searches import SYNCHRONOUS, TRAINED, Problem, Result, Searched
from distopt.analysis.easier import choose_targets
from distopt.analysis.evidence import Times
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.analysis.standings import ANY_TIME, Entry, rank
from distopt.analysis.verdicts import Verdict
from distopt.errors import ConfigError
from distopt.metrics.convergence import Curve
from distopt.metrics.statistics import UNKNOWN, Array, median_ratio_interval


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
    problem = searches[0].problem
    curves = [
        curve for searched in searches if searched.optimizer == ONE_WORKER_LABEL for curve in searched.results[0].curves
    ]
    crossings = [curve.find_crossing(problem.target, problem.better) for curve in curves]
    median = int(np.argsort(crossings, kind="stable")[len(curves) // 2])
    x, y = np.array(curves[median].x, float), np.array(curves[median].y, float)
    if not x.size:
        return []
    return choose_targets(Curve(x, y), min(crossings[median], x[-1]), problem.target, problem.sign)


def tabulate_speedups(
    searches: Sequence[Searched], clusters: Sequence[str], ratios: Sequence[float], target: float
) -> pd.DataFrame:
    """Return a row per method and condition, from the searches on one workload, among them those of one worker.

    A method's time is the median over the runs of each search's fastest setting under that condition.
    """
    rows, crossings = [], collect_crossings(searches, target)
    for cluster, (index, ratio) in product(clusters, enumerate(ratios)):
        choices = choose_settings(crossings, cluster, index)
        for label, standing in _name_standings(choices).items():
            about = {"optimizer": label, "workload": searches[0].workload, "cluster": cluster, "ratio": ratio}
            columns = _describe_choices(choices[label], choices[ONE_WORKER_LABEL])
            rows.append(about | {"target": target} | columns | {"standing": standing})
    return pd.DataFrame(rows)


def _name_standings(choices: Mapping[str, Sequence[Choice]]) -> dict[str, str]:
    """Return each method's standing under one condition. A method that lacks a search is paired on the others."""
    runs = max(len(choice.times) for own in choices.values() for choice in own)
    entries = []
    for label, by_search in choices.items():
        times = stack_times(by_search, runs).ravel()
        by_run = dict(enumerate(times))
        entries.append(Entry(label, Times([by_run])))
    standings = dict.fromkeys(choices, str(Verdict.BEHIND))  # as a miss is
    for place in rank(ANY_TIME, entries).places:
        if place.estimate.can_lead:
            standings[place.name] = "leads" if place.is_leader else str(place.gap.verdict)
    return standings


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


def stack_times(choices: Sequence[Choice], runs: int) -> Array:
    """Return a method's times, shape (searches, runs). A search that missed has one run, and counts as any other."""
    return np.stack([np.resize(choice.times, runs) for choice in choices])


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


def _describe_choices(choices: Sequence[Choice], alone: Sequence[Choice]) -> dict[str, Any]:
    """Return the columns of a method. Its setting is that of the search with the median time."""
    runs = max(len(choice.times) for choice in (*choices, *alone))
    times, unit = (stack_times(side, runs).ravel() for side in (choices, alone))
    steps, speedup = float(np.median(times)), UNKNOWN
    if np.isfinite(np.median(unit)):
        speedup = UNKNOWN._replace(value=float(np.median(unit)) / steps)
        if choices is not alone and len(choices) == len(alone) and {len(c.times) for c in (*choices, *alone)} == {runs}:
            speedup = median_ratio_interval(unit, times)
    columns: dict[str, Any] = {**speedup.columns("speedup"), "steps": steps, "searches": len(choices)}
    typical = sorted(choices, key=lambda choice: choice.steps)[(len(choices) - 1) // 2].crossings
    if typical is None or np.isinf(steps):
        unchosen = dict.fromkeys(("setting", "inner", "command"), "")
        return columns | {"basis": "missed", "window": np.nan, "rounds": np.nan, "challenger": False} | unchosen
    result = typical.result
    rounds = float(np.median(typical.x)) / result.updates_per_round if result.updates_per_round else np.nan
    columns |= {"basis": result.basis, "window": result.window, "rounds": rounds, "challenger": typical.is_challenger}
    return columns | {"setting": result.setting, "inner": typical.inner, "command": result.command}

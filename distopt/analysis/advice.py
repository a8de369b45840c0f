"""Advice with a target: the standings of some methods and of one worker, and the table that follows from them."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from distopt.analysis.contest import Contest, Entry, Measure, Selection
from distopt.analysis.easier import find_overtaker
from distopt.analysis.evidence import PairedTimes, Seeds
from distopt.analysis.findings import Finding
from distopt.analysis.goal import Goal
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.analysis.standings import Place, Standings, rank
from distopt.analysis.tabulated import rank_tabulated
from distopt.analysis.tuning.outcome import TIME
from distopt.errors import listed
from distopt.metrics.statistics import UNKNOWN
from distopt.schema.overrides import Overrides

SPEEDUP = "speedup"
MEASURED, RETIMED, MISSED, UNTRIED = "measured", "re-timed", "missed", "not tried"
#: of a row: why its setting is only simulated, or nothing; the method's best setting on Ray; how good that one is
ON_RAY = ("simulated_only", "ray_setting", "ray_utilisation", "ray_time_s")
COARSE = Finding("screening", None, "each method had one coarse search; distopt tune searches more thoroughly")
NO_SEED = -1  # of a time that is paired with no run


class Timed(NamedTuple):
    """A method at its best setting, or one worker."""

    label: str
    basis: str
    times: Sequence[float] = (np.inf,)  # of its final runs, or else a single one
    selection: Selection = Selection()
    updates: float = np.nan
    rounds: float = np.nan
    best_value: float = np.nan  # of the metric in any run
    on_ray: Mapping[str, Any] = {}


class Advice(NamedTuple):
    """All that the command shows and stores."""

    overrides: Overrides  # of the question
    goal: Goal
    standings: Standings
    rows: pd.DataFrame  # see `tabulate_methods`
    easier: pd.DataFrame  # the times to easier targets
    networks: pd.DataFrame  # re-timed for other bandwidths and latencies
    network: tuple[float, float]  # the user's bytes per second and latency
    searched: Sequence[Mapping[str, Any]]  # each setting that reached the target, with its updates
    workers: int
    step_s: float
    proxy_for: float | None
    step_saving: float
    assumptions: Sequence[str]  # of the cluster model
    titles: Mapping[str, str]  # of the user's optimizers, by label
    commands: Mapping[str, str]  # of each best setting that has reached the target, by label
    ray_commands: Mapping[str, str]  # the same for the best setting on Ray, where that is another one


def rank_methods(methods: Sequence[Timed], goal: Goal) -> Standings:
    """Return the standings of those that were tried. Of equal times, one worker's leads, and then the best value."""
    entries = []
    for method in (method for method in methods if method.basis != UNTRIED):
        is_measured = method.basis == MEASURED
        times = dict(enumerate(method.times)) if is_measured else {NO_SEED: method.times[0]}
        tie_break = method.label != ONE_WORKER_LABEL, float(np.nan_to_num(goal.sign * method.best_value, nan=np.inf))
        entries.append(
            Entry(method.label, Seeds(times, tie_break=tie_break), method.selection, len(times) * is_measured)
        )
    measure = Measure(goal.measure, goal.metric.better, goal.target)
    return rank(Contest(measure, entries, findings=[COARSE] if entries[1:] else []), PairedTimes())


def tabulate_methods(methods: Sequence[Timed], standings: Standings, budget_s: float) -> pd.DataFrame:
    """Return a row per method in the order of the standings. `budget_s` bounds the time of a worker that missed."""
    places = {place.name: place for place in standings.places}
    alone = places.pop(ONE_WORKER_LABEL, None)
    by_label = {method.label: method for method in methods}
    rows = []
    for label in dict.fromkeys([*places, *by_label]):
        method, place = by_label[label], places.get(label)
        rows.append(
            {
                "optimizer": label,
                **(place.estimate.interval if place else UNKNOWN).columns(TIME),
                **_compute_speedup(place, alone, budget_s),
                "basis": method.basis,
                "success_rate": np.isfinite(method.times).mean() if method.basis == MEASURED else np.nan,
                "updates": method.updates,
                "best_value": method.best_value,
                "special_case": " and ".join(method.selection.special_cases),
                "setting": method.selection.setting,
                "slowdown": np.nan,
                "rounds": method.rounds,
                **method.on_ray,
            }
        )
    table = pd.DataFrame(rows)
    return table.assign(slowdown=table[TIME] / table[TIME][0]) if 0 < table[TIME][0] < np.inf else table


def _compute_speedup(place: Place | None, alone: Place | None, budget_s: float) -> dict[str, float]:
    speedup, bound = UNKNOWN, np.nan
    if place and alone and 0 < place.estimate.cost < np.inf:
        if alone.estimate.can_lead:
            speedup = PairedTimes().compare(alone.entry.scores, place.entry.scores).interval
        else:
            bound = budget_s / place.estimate.cost
    return {**speedup.columns(SPEEDUP), f"{SPEEDUP}_bound": bound}


def tabulate_one_worker(standings: Standings) -> list[dict[str, Any]]:
    """Return the row of one worker, if it was measured."""
    if (place := standings.find_place(ONE_WORKER_LABEL)) is None:
        return []
    has_reached = place.estimate.can_lead
    row = {
        "optimizer": ONE_WORKER_LABEL,
        **place.estimate.interval.columns(TIME),
        "basis": MEASURED if has_reached else MISSED,
        "success_rate": np.isfinite(list(place.entry.scores.values.values())).mean(),
        SPEEDUP: 1.0 if has_reached else np.nan,
        "setting": place.entry.selection.setting if has_reached else "",
    }
    return [row]


def judge_gain(standings: Standings, *, is_short_proxy: bool = False) -> list[Finding]:
    """Return a finding unless one worker is clearly behind the leader.

    `is_short_proxy`: the model stands for a larger one, and some method had too few rounds to show its effect.
    """
    alone = standings.find_place(ONE_WORKER_LABEL)
    if not (alone and alone.estimate.can_lead and alone.gap.doubt and standings.is_contested):
        return []
    if not any(place.estimate.can_lead for place in standings.places if place is not alone):
        words = "distributing does not pay within this budget"
    elif is_short_proxy:
        words = "these runs of the proxy are too short to say whether distributing the large model pays"
    else:
        words = "distributing does not pay" if alone.is_leader else "distributing may not pay"
    return [Finding("gain", None, words)]


def compare_leaders(easier: pd.DataFrame, best: str) -> Iterator[Finding]:
    """Yield a finding for each method that is clearly faster than the best one at an easier target."""
    targets: dict[str, list[str]] = {}
    for target, rows in easier.groupby("target", sort=False):
        if overtaker := find_overtaker(rank_tabulated(rows["optimizer"], rows[TIME]), best):
            targets.setdefault(overtaker, []).append(f"{target:g}")
    for label, own in targets.items():
        yield Finding("order", label, f"it is the fastest method with an easier target ({listed(own)})")

"""The tables that a study stores: every optimizer on every workload, over all of them, and in pairs."""

import json
from itertools import combinations
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from distopt.analysis.comparison.grid import Profiles, profiles
from distopt.analysis.evidence import BySeed, Finals, subtract_paired
from distopt.analysis.findings import Finding
from distopt.analysis.labels import find_label
from distopt.analysis.standings import Place
from distopt.analysis.study.clusters import Workloads, tabulate_tiers
from distopt.analysis.study.workload import StudiedWorkload
from distopt.analysis.tuning.outcome import (
    TIME,
    measure_success,
    name_cost_column,
    score_defaults,
    tabulate_searches,
    tabulate_slowdown,
)
from distopt.analysis.tuning.record import Record, in_words
from distopt.metrics.statistics import UNKNOWN, Array, Interval, holm, mean_interval, sign_test

SPEED = ["speed_ratio", "speed_ratio_low", "speed_ratio_high", "p_value"]


class Outcome(NamedTuple):
    """The tables, named as their files. `p_holm` is corrected for all rows, in `workloads` for those of a workload."""

    reference: str
    profiles: Profiles
    workloads: pd.DataFrame
    ranking: pd.DataFrame
    races: pd.DataFrame
    tiers: pd.DataFrame
    findings: pd.DataFrame


def tabulate_study(workloads: Workloads) -> Outcome:
    """Return the tables. Workloads that were tuned for the final value have only their own rows."""
    reference = _choose_reference(workloads)
    timed = [workload for workload in workloads if workload.is_timed]
    profile = profiles({workload.name: _list_median_times(workload) for workload in timed})
    races = [_race(timed, *pair) for pair in combinations(_list_contenders(timed), 2)]
    findings = [(workload.name, *finding) for workload in workloads for finding in workload.record.findings]
    return Outcome(
        reference,
        profile,
        workloads=pd.concat([_tabulate_workload(workload, reference) for workload in workloads], ignore_index=True),
        ranking=_tabulate_profile(profile, timed, reference),
        races=_correct_p_values(pd.DataFrame(races, columns=["optimizer", "other", "workloads", "pairs", *SPEED])),
        tiers=tabulate_tiers(workloads),
        findings=pd.DataFrame(findings, columns=["workload", *Finding._fields]),
    )


def _choose_reference(workloads: Workloads) -> str:
    """Return the user's reference, or else the first contender of those that ran on the most workloads."""
    for workload in workloads:
        if workload.reference:
            return workload.reference
    return max(_list_contenders(workloads), key=lambda name: sum(name in each.ranked for each in workloads))


def _list_contenders(workloads: Workloads) -> list[str]:
    return list(dict.fromkeys(name for workload in workloads for name in workload.record.contenders))


def _tabulate_workload(workload: StudiedWorkload, reference: str) -> pd.DataFrame:
    rows = [_tabulate_place(workload, place, reference) for place in workload.standings.places]
    return _correct_p_values(pd.DataFrame(rows).drop(columns="chosen_by"))


def _tabulate_place(workload: StudiedWorkload, place: Place, reference: str) -> dict[str, Any]:
    record, goal = workload.record, workload.record.goal
    searches = record.contenders[place.name]
    time, slowdown = place.estimate.interval, tabulate_slowdown(place)
    if goal.target is None:
        time = UNKNOWN._replace(value=np.inf) if workload.is_timed else UNKNOWN
        slowdown = dict.fromkeys(slowdown, np.nan)
    return {
        "workload": workload.name,
        "optimizer": place.name,
        **UNKNOWN.columns(TIME),  # whose place stays with another cost
        "success_rate": measure_success(place),
        **_compare_finals(record, place.name, reference),
        "metric": f"{goal.split} {goal.metric.name}",
        "better": goal.metric.better,
        "target": np.nan if goal.target is None else goal.target,
        "overrides": workload.overrides,
        **tabulate_searches(searches, goal),
        "setting": place.entry.selection.setting,
        "default": score_defaults(searches, goal),
        "cluster": workload.cluster,
        **workload.conditions,
        "searches": record.repetitions,
        "model": workload.model,
        "fixed": workload.fixed.get(place.name, ""),
        "special_case": in_words(record.special.get(place.name, {}), record.repetitions),
        **slowdown,
        **time.columns(name_cost_column(goal)),
        "label": json.dumps(find_label(place.name).to_json()),
    }


def _compare_finals(record: Record, name: str, reference: str) -> dict[str, float]:
    """Return a contender's final value and its difference from the reference's, as far as all their runs finished."""
    finals, of_reference = _list_finals(record, name), _list_finals(record, reference)
    difference, p_value = subtract_paired(finals, {} if name == reference else of_reference)
    return (
        mean_interval(list(finals.values())).columns("final") | difference.columns("difference") | {"p_value": p_value}
    )


def _list_finals(record: Record, name: str) -> BySeed:
    """Return a final value per search, or with a single search per seed; none if one is missing."""
    by_search = []
    for search in record.contenders.get(name, ()):
        whole_runs = search.reported if record.goal.target is None else search.final
        by_search.append(dict(enumerate(score.last for score in whole_runs)) or {0: np.nan})
    finals = Finals(by_search, record.goal.sign).units
    return finals if np.isfinite(list(finals.values())).all() else {}


def _list_times(record: Record, name: str) -> Array:
    """Return each search's median time. There is no target if no trial of anybody finished."""
    has_target = record.goal.target is not None
    return np.array(
        [record.goal.value(search.reported) if has_target else np.inf for search in record.contenders[name]]
    )


def _list_median_times(workload: StudiedWorkload) -> dict[str, list[float]]:
    return {name: [float(np.median(_list_times(workload.record, name)))] for name in workload.ranked}


def _tabulate_profile(profile: Profiles, workloads: Workloads, reference: str) -> pd.DataFrame:
    """Return a row per optimizer: how it does on all workloads, and against the reference."""
    table = profile.table().sort_values("score", ascending=False, kind="stable", ignore_index=True)
    against = pd.DataFrame([_race(workloads, name, reference) for name in table["optimizer"]], columns=SPEED)
    against[table["optimizer"] == reference] = np.nan
    return _correct_p_values(table.drop(columns="settings").join(against))


def _race(workloads: Workloads, name: str, other: str) -> dict[str, object]:
    """Return how many times as fast one optimizer is as another, by a sign test over all workloads and searches."""
    shared = [workload for workload in workloads if {name, other} <= set(workload.ranked)]
    units: dict[tuple[frozenset[str], int], list[float]] = {}  # searches that exchanged settings are one unit
    with np.errstate(divide="ignore", invalid="ignore"):  # two misses, or two opposite ones, are a tie
        for workload in shared:
            times, other_times = _list_times(workload.record, name), _list_times(workload.record, other)
            log_ratios = np.where(times == other_times, 0.0, np.log(other_times) - np.log(times))
            for search, log_ratio in enumerate(log_ratios):
                units.setdefault((workload.linked, search), []).append(log_ratio)
        medians = np.nan_to_num([np.median(unit) for unit in units.values()], posinf=np.inf, neginf=-np.inf)
    interval, p_value = sign_test(medians)
    pair = {"optimizer": name, "other": other, "workloads": len(shared), "pairs": medians.size}
    return pair | Interval(*np.exp(interval).tolist()).columns("speed_ratio") | {"p_value": p_value}


def _correct_p_values(table: pd.DataFrame) -> pd.DataFrame:
    table.insert(list(table).index("p_value") + 1, "p_holm", holm(table["p_value"].to_numpy(float)))
    return table

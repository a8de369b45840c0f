"""The tables and figures that a study's folder has besides those of any tuning. All are views of its one result."""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import combinations
from statistics import median_low
from typing import Any

import numpy as np
import pandas as pd

from distopt.analysis.comparison.compare import Comparison
from distopt.analysis.comparison.grid import compute_common_profiles, profiles
from distopt.analysis.evidence import BySeed, Finals, subtract_paired
from distopt.analysis.findings import Finding
from distopt.analysis.standings import Place, Standings
from distopt.analysis.tuning import study_files
from distopt.analysis.tuning.outcome import TIME, tabulate_slowdown
from distopt.analysis.tuning.pools import group_by_cluster, list_competing, name_cluster, rank_pooled, select_poolable
from distopt.analysis.tuning.record import Record, in_words
from distopt.analysis.tuning.result import TuningResult
from distopt.analysis.verdicts import Verdict
from distopt.metrics.statistics import UNKNOWN, Interval, mean_interval
from distopt.report.figures.headings import Drawings
from distopt.report.figures.heatmap import times_figure
from distopt.report.figures.literal import Figure
from distopt.report.figures.profile import profile_figure
from distopt.report.figures.tuned import tuned_figures
from distopt.schema.costs import COSTS
from distopt.system.files.spreadsheet import to_csv

SPEED = list(UNKNOWN.columns("speed_ratio"))
RACES = ["optimizer", "other", "workloads", *SPEED, "verdict"]
TIERS = ["cluster", "optimizer", "tier", *UNKNOWN.columns("slowdown"), "reached_share", "findings", "window"]
TIERS += ["workloads", "searches", "slowdown_bound", "beaten", "special_case"]
CURVES = ("gap", "curve", "scaling")  # the figures over a setting
Row = dict[str, Any]


def write_tables(study: TuningResult, comparison: Comparison) -> None:
    """Write the tables into the study's folder; raises OSError."""
    records = study.records
    reference = study.settings.get("reference") or _find_commonest(study)
    profile = comparison.profile.sort_values("score", ascending=False, kind="stable", ignore_index=True)
    against = [{} if name == reference else _race(records, name, reference) for name in profile["optimizer"]]
    races = [_race(records, *pair) for pair in combinations(study.contenders, 2)]
    findings = [(record.title, *finding) for record in records for finding in record.standings.findings]
    tables = {
        "workloads": pd.concat([_tabulate_workload(record, reference) for record in records], ignore_index=True),
        "ranking": profile.drop(columns="settings").join(pd.DataFrame(against, columns=SPEED)),
        "races": pd.DataFrame(filter(None, races), columns=RACES),
        "tiers": tabulate_tiers(records),
        "findings": pd.DataFrame(findings, columns=["workload", *Finding._fields]),
    }
    for name, table in tables.items():
        study_files.TABLES[name].write(study.folder, to_csv(table, "%.6g").encode())


def _find_commonest(study: TuningResult) -> str:
    """Return the first contender of those that compete on the most workloads."""
    return max(study.contenders, key=lambda name: sum(name in list_competing(record) for record in study.records))


def _tabulate_workload(record: Record, reference: str) -> pd.DataFrame:
    """Return the rows of a workload in `table.csv`, with final values, and with what they were measured on."""
    assert record.study
    goal, rows = record.goal, []
    for own in record.table.to_dict("records"):
        name = own["optimizer"]
        finals = _list_finals(record, name)
        difference = subtract_paired(finals, {} if name == reference else _list_finals(record, reference))
        row: dict[Any, Any] = {"workload": record.title, "optimizer": name, **UNKNOWN.columns(TIME), **own}
        row |= mean_interval(list(finals.values())).columns("final") | difference.columns("difference")
        row |= {"metric": goal.measure, "better": goal.metric.better, "target": goal.target}
        row |= {"cluster": name_cluster(record), "model": record.workload.get("model.name")}
        row |= {"overrides": record.study.overrides, "fixed": record.study.fixed.get(name, "")}
        rows.append(row | {"searches": record.repetitions})
    return pd.DataFrame(rows)


def _list_finals(record: Record, name: str) -> BySeed:
    """Return a final value per search, or with a single search per seed; none if one is missing."""
    by_search = []
    for search in record.contenders.get(name, ()):
        whole_runs = search.reported if record.goal.target is None else search.final
        by_search.append(dict(enumerate(score.last for score in whole_runs)) or {0: np.nan})
    finals = Finals(by_search, record.goal.sign).units
    return finals if np.isfinite(list(finals.values())).all() else {}


def _race(records: Sequence[Record], name: str, other: str) -> Row:
    """Return how many times as fast one contender is as another, and the verdict on the slower; empty if never met."""
    shared = [record for record in select_poolable(records) if {name, other} <= set(list_competing(record))]
    if not shared:
        return {}
    faster, slower = rank_pooled(shared, [name, other]).places
    ratio = slower.gap.interval
    if faster.name == other:
        ratio = Interval(1 / ratio.value, 1 / ratio.high, 1 / ratio.low)
    pair = {"optimizer": name, "other": other, "workloads": len(shared), "verdict": slower.gap.verdict}
    return pair | ratio.columns("speed_ratio")


def tabulate_tiers(records: Sequence[Record]) -> pd.DataFrame:
    """Return a row for each cluster and contender."""
    rows = []
    for cluster, own in group_by_cluster(records).items():
        shared = {"cluster": cluster, "workloads": len(own), "searches": min(record.repetitions for record in own)}
        rows += [shared | _tabulate_pooled(place, own) for place in rank_pooled(own).places]
    return pd.DataFrame(rows, columns=TIERS)


def _tabulate_pooled(place: Place, records: Sequence[Record]) -> Row:
    kinds, windows, special = [], [], Counter[str]()
    for record in records:
        kinds += [finding.kind for finding in record.standings.findings if finding.optimizer == place.name]
        windows += [each.chosen.get("optimizer.window", "") for each in record.contenders[place.name] if each.chosen]
        special.update(record.special.get(place.name, {}))
    lengths = [int(window) for window in windows if window.isdecimal()]
    return {
        "optimizer": place.name,
        "tier": place.tier,
        **tabulate_slowdown(place),
        "beaten": place.gap.verdict is Verdict.BEHIND,
        "reached_share": 1 - place.entry.scores.missed_share,
        "findings": ", ".join(dict.fromkeys(kinds)),
        "window": median_low(lengths) if lengths else math.nan,
        "special_case": in_words(special, sum(record.repetitions for record in records)),
    }


def plan_figures(study: TuningResult, comparison: Comparison) -> Drawings:
    """Return what draws each figure, by name."""
    drawings: Drawings = {}
    counts = Counter[str]()
    for group in comparison.groups:
        for name, draw in tuned_figures(group).items():
            if (kind := name.partition("_")[0]) in CURVES:
                counts[kind] += 1
                drawings[f"{kind}_{counts[kind]}" if counts[kind] > 1 else kind] = draw
    clusters = {name: rank_pooled(own) for name, own in group_by_cluster(study.records).items()}
    workloads = {record.title: record.standings for record in study.records if record.goal.target is not None}
    noun = COSTS[comparison.axis].noun
    return drawings | {
        "map": partial(_draw_slowdowns, clusters, noun),
        "times": partial(_draw_slowdowns, workloads, noun),
        "profile": partial(profile_figure, compute_common_profiles(comparison.parts), [], comparison.axis),
    }


def _draw_slowdowns(columns: Mapping[str, Standings], noun: str) -> Figure | None:
    costs: dict[str, dict[str, list[float]]] = {}
    for title, standings in columns.items():
        if standings.is_contested:
            costs[title] = {place.name: [_read_cost(place)] for place in standings.ranked}
    return times_figure(profiles(costs), list(costs), noun)


def _read_cost(place: Place) -> float:
    return math.inf if place.estimate.setback else place.estimate.cost

"""The standings on each cluster, over all workloads that ran on it."""

from collections import Counter
from collections.abc import Iterator, Sequence
from statistics import median_low
from typing import Any

import numpy as np
import pandas as pd

from distopt.analysis.evidence import PooledTimes
from distopt.analysis.standings import ANY_TIME, Entry, Place, Standings, rank
from distopt.analysis.study.workload import StudiedWorkload
from distopt.analysis.tuning.contest import collect_scores
from distopt.analysis.tuning.outcome import tabulate_slowdown
from distopt.analysis.tuning.record import in_words
from distopt.analysis.verdicts import Verdict
from distopt.schema.costs import TIME

COLUMNS = ["cluster", "optimizer", "tier", "slowdown", "slowdown_low", "slowdown_high", "reached_share", "findings"]
COLUMNS += ["family", "window", "workloads", "round_steps", "searches", "slowdown_bound", "beaten", "special_case"]
Workloads = Sequence[StudiedWorkload]


def group_by_cluster(workloads: Workloads) -> dict[str, Workloads]:
    """Return the timed workloads by cluster and worker count: the fewest workers first, then the shortest round."""
    by_id: dict[str, list[StudiedWorkload]] = {}
    for workload in workloads:
        if workload.is_timed:
            by_id.setdefault(workload.cluster_id, []).append(workload)
    by_name: dict[str, Workloads] = {}
    for members in sorted(by_id.values(), key=lambda some: (some[0].conditions["workers"], _measure_round(some))):
        name = members[0].cluster
        by_name[f"{name} ({members[0].name})" if name in by_name else name] = members
    return by_name


def rank_cluster(workloads: Workloads) -> Standings:
    """Return the pooled standings of the contenders that ran on all workloads with a target."""
    timed = [workload for workload in workloads if workload.record.goal.target is not None]
    appearances = Counter(label for workload in timed for label in workload.ranked)
    entries = [Entry(label, _stratify(timed, label)) for label, count in appearances.items() if count == len(timed)]
    findings = [finding for workload in timed for finding in workload.standings.findings]
    return rank(ANY_TIME._replace(axis=timed[0].record.goal.axis if timed else TIME), entries).add_findings(findings)


def tabulate_tiers(workloads: Workloads) -> pd.DataFrame:
    """Return `tiers.csv`: a row per cluster and contender."""
    rows = []
    for cluster, members in group_by_cluster(workloads).items():
        rows += [{"cluster": cluster} | row for row in _tabulate_cluster(members)]
    return pd.DataFrame(rows, columns=COLUMNS).astype({"window": float})


def _tabulate_cluster(workloads: Workloads) -> Iterator[dict[str, Any]]:
    """Yield the rows of a cluster. A workload that nobody solved gives no ratios, but missing it gains no tier."""
    solved = [workload for workload in workloads if _is_solved(workload)]
    on_solved = rank_cluster(solved)
    searches = min(workload.record.repetitions for workload in workloads)
    shared = {"workloads": len(solved), "round_steps": _measure_round(workloads), "searches": searches}
    for place in rank_cluster(workloads).places:
        if solved_place := on_solved.find_place(place.name):
            yield shared | _tabulate_place(solved_place, solved) | {"tier": place.tier}


def _tabulate_place(place: Place, workloads: Workloads) -> dict[str, Any]:
    kinds, windows, special = [], [], Counter[str]()
    for workload in workloads:
        record = workload.record
        kinds += [finding.kind for finding in record.findings if finding.optimizer == place.name]
        windows += [each.chosen.get("optimizer.window", "") for each in record.contenders[place.name] if each.chosen]
        special.update(record.special.get(place.name, {}))
    lengths = [int(window) for window in windows if window.isdecimal()]
    return {
        "optimizer": place.name,
        **tabulate_slowdown(place),
        "beaten": place.gap.verdict is Verdict.BEHIND,
        "reached_share": 1 - place.entry.scores.missed_share,
        "findings": ", ".join(dict.fromkeys(kinds)),
        "family": workloads[0].families.get(place.name, ""),
        "window": median_low(lengths) if lengths else None,
        "special_case": in_words(special, sum(workload.record.repetitions for workload in workloads)),
    }


def _stratify(workloads: Workloads, label: str) -> PooledTimes:
    """Return independent strata; workloads that transfer has linked share one."""
    linked: dict[frozenset[str], list[Any]] = {}
    for workload in workloads:
        times = collect_scores(workload.record.contenders[label], workload.record.goal)
        linked.setdefault(workload.linked, []).append(times)
    return PooledTimes(list(linked.values()))


def _is_solved(workload: StudiedWorkload) -> bool:
    return any(np.isfinite(workload.record.goal.value(search.reported)) for search in workload.record.searches)


def _measure_round(workloads: Workloads) -> float:
    """Return how many local steps a round of synchronous SGD takes."""
    steps = [(workload.conditions["communication"], workload.conditions["inequality"]) for workload in workloads]
    return float(np.median(steps, axis=0).sum())

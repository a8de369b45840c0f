"""Standings over several workloads of a study: the one rule, applied to the geometric means of their costs."""

from collections.abc import Collection, Sequence
from typing import Any

from distopt.analysis.evidence import PooledTimes, Times
from distopt.analysis.standings import ANY_TIME, Entry, Selection, Standings, rank
from distopt.analysis.tuning.record import Record

ALL = "all workloads"


def select_poolable(records: Sequence[Record]) -> list[Record]:
    """Return the workloads with a target that somebody holds. The others give no ratios."""
    return [record for record in records if record.goal.target is not None and record.standings.leaders]


def group_by_cluster(records: Sequence[Record]) -> dict[str, list[Record]]:
    """Return the poolable workloads by cluster and number of workers, the fewest workers first."""
    by_settings: dict[Any, list[Record]] = {}
    for record in sorted(select_poolable(records), key=lambda record: record.workers):
        settings = frozenset(item for item in record.workload.items() if item[0].startswith("cluster."))
        by_settings.setdefault((record.cluster, record.workers, record.goal.axis, settings), []).append(record)
    clusters: dict[str, list[Record]] = {}
    for first, *others in by_settings.values():
        name = name_cluster(first)
        if name in clusters:
            name = f"{name} ({first.title})"
        clusters[name] = [first, *others]
    return clusters


def name_cluster(record: Record) -> str:
    """Return the cluster of a workload with its number of workers."""
    return f"{record.cluster}, {record.workers} workers"


def list_pools(records: Sequence[Record]) -> list[Standings]:
    """Return the contested standings on each cluster with several workloads, and over all if they share their cost."""
    clusters = group_by_cluster(records)
    members = {name: own for name, own in clusters.items() if len(own) > 1}
    poolable = select_poolable(records)
    if len(clusters) > 1 and len({record.goal.axis for record in poolable}) == 1:
        members[ALL] = poolable
    pools = [rank_pooled(own)._replace(workload=name) for name, own in members.items()]
    return [pool for pool in pools if pool.is_contested]


def list_competing(record: Record) -> list[str]:
    """Return the contenders that are ranked on a workload, in the order in which they were asked for."""
    ranked = {place.name for place in record.standings.ranked}
    return [name for name in record.contenders if name in ranked]


def rank_pooled(records: Sequence[Record], only: Collection[str] | None = None) -> Standings:
    """Return the standings of the contenders that compete on all of some poolable workloads, or of `only` some."""
    competing = [list_competing(record) for record in records]
    entries = []
    for name in only or competing[0]:
        if all(name in names for names in competing):
            entries.append(_pool_entries(records, name))
    findings = [finding for record in records for finding in record.standings.findings]
    return rank(ANY_TIME._replace(axis=records[0].goal.axis), entries).add_findings(findings)


def _pool_entries(records: Sequence[Record], contender: str) -> Entry:
    """Return a contender's entry. Workloads whose searches start from each other's settings share a stratum."""
    strata: dict[frozenset[str], list[Times]] = {}
    selections = []
    for record in records:
        assert record.study
        linked = frozenset([record.study.name, *record.study.sources])
        entry = next(place.entry for place in record.standings.places if place.name == contender)
        strata.setdefault(linked, []).append(entry.scores)
        selections.append(entry.selection)
    special_cases = _find_common([selection.special_cases for selection in selections])
    included = _find_common([selection.included for selection in selections])
    common = Selection(special_cases=special_cases, included=included)
    return Entry(contender, PooledTimes(list(strata.values())), common)


def _find_common(lists: Sequence[Sequence[str]]) -> tuple[str, ...]:
    return tuple(name for name in lists[0] if all(name in other for other in lists))

"""The part of an answer that pools the workloads of a study."""

import math
from collections.abc import Sequence
from pathlib import Path

from distopt.analysis.comparison.grouping import Group
from distopt.analysis.standings import Place, Ranking, Standings
from distopt.analysis.tuning.pools import list_pools
from distopt.analysis.tuning.record import Record
from distopt.report.answer.table import ABSENT, CORNER, TextTable
from distopt.report.answer.wording import name_row
from distopt.report.decimals import format_medians
from distopt.report.labels import Names

QUESTION = "Which is the best over several workloads?"
CAPTION = (
    "Each cost over the leader's, as the geometric mean over workloads and searches; with several searches, [ ] is its "
    f"95 % interval. >: a lower bound, after a miss. {ABSENT}: it does not compete on all of them. Workloads without "
    "a target, or with one that nobody holds, are left out."
)


def rank_pools(groups: Sequence[Group]) -> list[Standings]:
    """Return the pooled standings of the studies in a comparison; with several, their names have the study's."""
    studies: dict[Path, list[Record]] = {}
    for group in groups:
        for record in group.tuning.records if group.tuning else ():
            if record.study:
                studies.setdefault(record.folder.parent, []).append(record)
    pools = []
    for folder, records in studies.items():
        suffix = f" of {folder.name}" if len(studies) > 1 else ""
        pools += [pool._replace(workload=pool.workload + suffix) for pool in list_pools(records)]
    return pools


def format_pools(pools: Sequence[Standings], names: Names) -> TextTable:
    """Return a row for each contender, and a column of slowdowns for each pool."""
    table = TextTable([CORNER, *(pool.workload for pool in pools)], [], [])
    for row, contender in enumerate(Ranking.join(pools).contenders):
        cells = [name_row(contender, pools, names)]
        for column, pool in enumerate(pools, start=1):
            place = pool.find_place(contender)
            cells.append(_format_slowdown(place) if place else ABSENT)
            if place and place.is_leader:
                table.bold.append((row, column))
        table.rows.append(cells)
    return table


def _format_slowdown(place: Place) -> str:
    (slowdown,) = format_medians([place.gap.interval])
    if math.isfinite(place.gap.bound):
        return f"> {slowdown}"
    return "missed" if place.estimate.setback else slowdown

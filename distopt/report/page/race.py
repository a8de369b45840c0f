"""The optimizers that reach the target first on each workload, as evidence for the page's answers."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from distopt.records import Metric
from distopt.report.comparison.grid import Key, workloads
from distopt.report.comparison.grouping import Configuration, Group, differing, words
from distopt.report.comparison.rows import HELD, compare_holding, measure


class Entrant(NamedTuple):
    """An optimizer's fastest configuration on a workload, with its row of the comparison."""

    configuration: Configuration
    row: Mapping[str, Any]

    @property
    def time_s(self) -> float:
        """Seconds until the target holds, median over seeds: infinite if not reached, NaN without a target."""
        return float(self.row[HELD])

    @property
    def optimizer(self) -> str:
        """The optimizer's name."""
        return self.configuration.optimizer


class Heat(NamedTuple):
    """One workload: an entrant per optimizer, fastest first; `name` has its distinguishing settings in words."""

    workers: int
    name: str
    entrants: list[Entrant]

    @property
    def contested(self) -> bool:
        """Whether there are two optimizers to compare."""
        return len(self.entrants) > 1

    @property
    def decided(self) -> bool:
        """Whether an optimizer reached the target with more than half of its seeds."""
        return bool(np.isfinite(self.entrants[0].time_s))

    @property
    def winners(self) -> list[str]:
        """The optimizers with the shortest time: none if no optimizer reaches the target, several in a tie."""
        best = self.entrants[0].time_s
        return [each.optimizer for each in self.entrants if self.decided and each.time_s == best]

    def margin(self, metric: Metric, split: str) -> dict[str, Any]:
        """Return the `speedup` of the first over the second with its interval, and the number of common `seeds`."""
        first, second = (measure(each.configuration, metric, split) for each in self.entrants[:2])
        row = compare_holding(first, second, float(self.entrants[0].row["target"])).columns("speedup")
        return row | {"seeds": len({*first.configuration.seeds} & {*second.configuration.seeds})}


def heats(group: Group, rows: Sequence[Mapping[str, Any]]) -> list[Heat]:
    """Return one heat per workload (see `grid.workloads`), ordered by workers."""
    found: dict[Key, list[Entrant]] = {}
    for key, configuration, row in zip(workloads(group.configurations), group.configurations, rows, strict=True):
        found.setdefault(key, []).append(Entrant(configuration, row))
    apart = differing([dict(key) for key in found])
    ordered = [
        Heat(int(members[0].configuration.runs[0].config["workers"]), words(setting, group.names), _fastest(members))
        for members, setting in zip(found.values(), apart, strict=True)
    ]
    return sorted(ordered, key=lambda heat: heat.workers)


def first_by_workers(found: Sequence[Heat]) -> dict[int, list[str]]:
    """Return for each worker count the optimizers that are first in most of its workloads."""
    counts: dict[int, Counter[str]] = {}
    for heat in found:
        counts.setdefault(heat.workers, Counter()).update(heat.winners)
    return {
        workers: sorted(name for name, won in wins.items() if won == max(wins.values()))
        for workers, wins in counts.items()
    }


def _fastest(members: Sequence[Entrant]) -> list[Entrant]:
    """Return each optimizer's fastest entrant, ordered by time; entrants without a time come last."""
    best: dict[str, Entrant] = {}
    for each in sorted(members, key=lambda each: np.nan_to_num(each.time_s, nan=np.inf, posinf=np.inf)):
        best.setdefault(each.optimizer, each)
    return list(best.values())

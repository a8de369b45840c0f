"""Which values of a metric an axis holds; figures and the report share these rules."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import pandas as pd

from distopt.analysis.comparison.grid import split_by_workload
from distopt.analysis.comparison.grouping import Configuration
from distopt.analysis.comparison.shown_metric import choose, stored_split
from distopt.metrics.convergence import Array, Curve, curve
from distopt.records import Metric
from distopt.runs.health import is_unstable
from distopt.runs.results import Run

OVERSHOOT = 0.25  # share of the stable runs' progress by which a value may be worse than the untrained model's
EARLY = 0.1  # share of a run after which the overview shows a typical curve
BELOW_TARGET = 0.1  # share of the progress that the overview shows on the bad side of the target


class Limits(NamedTuple):
    """The values that may set an axis. Curves leave the figure where they are outside."""

    low: float = -np.inf
    high: float = np.inf

    def select(self, values: Array) -> Array:
        """Return the finite values within the limits."""
        return values[np.isfinite(values) & (values >= self.low) & (values <= self.high)]


UNLIMITED = Limits()


def select_stable(runs: Sequence[Run]) -> list[Run]:
    """Return the runs that finished and were not unstable; without any the finished ones, and without those all."""
    finished = [run for run in runs if run.finished]
    stable = [run for run in finished if not is_unstable(run)]
    return stable or finished or list(runs)


def mark_stable(configurations: Sequence[Configuration]) -> list[bool]:
    """Return whether each configuration may set an axis: if all its runs are stable, or no configuration's are."""
    stable = set(select_stable([run for configuration in configurations for run in configuration.runs]))
    marks = [stable.issuperset(configuration.runs) for configuration in configurations]
    return marks if any(marks) else [True] * len(marks)


def find_limits(runs: Sequence[Run], metric: Metric, splits: Sequence[str]) -> Limits:
    """Return limits near the untrained model's value, which also hold the final value of every stable run."""
    stable = [run for run in runs if run.finished and not is_unstable(run)]
    curves = [costs for split in splits for costs in _read_costs(stable, metric, split)]
    if not curves or metric.guessed or not metric.is_directed:
        return UNLIMITED
    worst = max(max(costs.y[0], costs.y[-1]) for costs in curves)
    best = min(costs.y.min() for costs in curves)
    return _limit_cost(worst + OVERSHOOT * (worst - best), metric)


def find_row_limits(configurations: Sequence[Configuration], rows: pd.DataFrame) -> Limits:
    """Return `find_limits` for the metric of a comparison's rows."""
    runs = [run for configuration in configurations for run in configuration.runs]
    if not runs:
        return UNLIMITED
    split_name, _, metric_name = rows["metric"].iloc[0].partition(" ")
    metric, split = choose(runs, metric_name, stored_split(split_name))
    return find_limits(runs, metric, [split])


def find_focus(configurations: Sequence[Configuration], metric: Metric, split: str, target: float) -> Limits:
    """Return limits that hold the target, and most of each contender's best stable curve on each workload."""
    runs = [run for configuration in configurations for run in configuration.runs]
    leaders = _select_leading_curves(configurations, select_stable(runs), metric, split)
    if not leaders or metric.guessed or not metric.is_directed:
        return UNLIMITED
    early_costs = [np.interp(EARLY * costs.x[-1], *costs) for costs in leaders]
    progress = max(costs.y[0] - costs.y.min() for costs in leaders)
    worst_final = max(costs.y[-1] for costs in leaders)
    worst_shown = np.fmax(worst_final, metric.sign * target)
    return _limit_cost(max(np.median(early_costs), worst_shown + BELOW_TARGET * progress), metric)


def _select_leading_curves(
    configurations: Sequence[Configuration], stable: Sequence[Run], metric: Metric, split: str
) -> list[Curve]:
    leaders = []
    for members in split_by_workload(configurations).values():
        curves_by_contender: dict[str, list[Curve]] = {}
        for configuration in members:
            runs = [run for run in configuration.runs if run in stable]
            for costs in _read_costs(runs, metric, split):
                curves_by_contender.setdefault(configuration.contender, []).append(costs)
        for curves in curves_by_contender.values():
            leaders.append(min(curves, key=lambda costs: costs.y[-1]))
    return leaders


def _read_costs(runs: Sequence[Run], metric: Metric, split: str) -> list[Curve]:
    """Return the finite part of each run's curve, if it has one, with the sign that makes lower better."""
    curves = []
    for run in runs:
        times, values = curve(run.columns, metric.name, split)
        is_finite = np.isfinite(values)
        if is_finite.any():
            curves.append(Curve(times[is_finite], metric.sign * values[is_finite]))
    return curves


def _limit_cost(cost: float, metric: Metric) -> Limits:
    return Limits(high=float(cost)) if metric.better == "lower" else Limits(low=-float(cost))

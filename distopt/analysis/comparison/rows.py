"""The row of a configuration in the comparison: its own numbers, and those paired with a reference.

Repetitions of one seed, which differ only on the wall clock, enter every number and interval as their mean.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import numpy as np

from distopt.analysis.comparison.grouping import Configuration, split_name
from distopt.analysis.comparison.momentum import measured as measured_momentum
from distopt.analysis.evidence import Finals, Setback, Times, divide_medians, subtract_paired
from distopt.analysis.goal import HOLD, Goal
from distopt.errors import ResultsError
from distopt.metrics import convergence, efficiency, statistics
from distopt.metrics.convergence import Curve
from distopt.metrics.statistics import Interval
from distopt.records import WIDE, Metric
from distopt.runs.health import diagnose_run, has_lost_target
from distopt.schema.costs import COSTS, TIME, Axis

SUMMED = (
    *("updates", "samples_per_s", "staleness_mean", "server_busy", "worker_wait", "useful_share", "refused_share"),
    *("consensus_distance_final", "bytes_up", "bytes_down", *WIDE),
    *("bytes_per_s_mean", "bytes_per_s_peak", "hidden_share"),
)
HELD = COSTS[TIME].column  # the column on which verdicts rest by default
HOLD_RATE = "hold_rate"
OTHER_COSTS = tuple(kind.column + end for axis, kind in COSTS.items() if axis != TIME for end in ("", "_low", "_high"))
#: the columns that choose a best setting in grids and figures. They hold `Estimate.order`, and are never shown.
ORDERS = FINAL_ORDER, TIME_ORDER = "final_order", "time_order"
BROKEN_OFF = ("failed", "interrupted", "running")


class Measured(NamedTuple):
    """A configuration on one metric: the curves of its runs over time, and over updates at the same evaluations."""

    configuration: Configuration
    metric: Metric
    split: str
    curves: tuple[Curve, ...]
    updates: tuple[Curve, ...]
    held: dict[float, list[float]]  # the runs' times to hold the targets that were asked for

    @property
    def concluded(self) -> list[int]:
        """Positions of the runs whose end says something about the optimizer; if there is none, of all evaluated runs.

        A run that diverged counts with its last value; a run that broke off for another reason does not.
        """
        known = [i for i, curve in enumerate(self.curves) if curve.y.size]
        runs = self.configuration.runs
        return [i for i in known if runs[i].status not in BROKEN_OFF] or known

    @property
    def finals(self) -> dict[int, float]:
        """Each seed's last value, over the runs that `concluded`."""
        return self.by_seed({i: self._read_final(i) for i in self.concluded})

    def _read_final(self, position: int) -> float:
        """Return a run's last value; NaN if it ended early, and only its untrained model has one."""
        updates, values = self.updates[position]
        is_untrained = updates[-1] == 0 and not self.configuration.runs[position].finished
        return float("nan") if is_untrained else float(values[-1])

    @property
    def bests(self) -> dict[int, float]:
        """Each seed's best value, over the runs that `concluded`."""
        return self.by_seed({i: convergence.best(self.curves[i].y, self.metric.better) for i in self.concluded})

    def costs(self, target: float, curves: Sequence[Curve]) -> dict[int, float]:
        """Return each seed's cost to reach the target: infinite if one of its runs never does, NaN without a target."""
        return self.by_seed(dict(enumerate(self._costs(target, curves))))

    def hold_target(self, target: float, axis: Axis = TIME) -> dict[int, float]:
        """Return each seed's cost from which the target holds, as in a tuning; otherwise like `costs`."""
        goal, runs = self._choose_goal(target), self.configuration.runs
        times = self._time_holding(target)
        return self.by_seed({i: goal.read_cost(run, times[i], axis) for i, run in enumerate(runs)})

    def _time_holding(self, target: float) -> list[float]:
        if target not in self.held:
            goal, runs = self._choose_goal(target), self.configuration.runs
            self.held[target] = [np.nan if np.isnan(target) else goal.measure_time_to_hold(run) for run in runs]
        return self.held[target]

    def _choose_goal(self, target: float) -> Goal:
        record = self.configuration.record
        return record.goal if record and record.goal.target is not None else Goal(self.metric, self.split, target)

    def score_finals(self) -> Finals:
        """Return each seed's final value, for a ranking."""
        return Finals([self.finals], self.metric.sign, setback=self._find_setback())

    def score_times(self, target: float, axis: Axis = TIME) -> Times:
        """Return each seed's cost to hold a target, for a ranking. The final value decides between equal costs."""
        setback = None if self.configuration.finished else self._find_setback()
        times = Times([self.hold_target(target, axis)], luck=0.0, resolution_s=self.measure_resolution(target, axis))
        curves = [run.trace_metric(self.metric.name, self.split, axis) for run in self.configuration.runs]
        spent = max(curve.x.max(initial=0.0) for curve in curves)
        return times._replace(setback=setback, tie_break=self.score_finals().estimate().order, spent_s=float(spent))

    def _find_setback(self) -> Setback | None:
        has_diverged = any(run.status == "diverged" for run in self.configuration.runs)
        if self.configuration.finished:
            return Setback.PARTLY_DIVERGED if has_diverged else None
        return Setback.DIVERGED if has_diverged else Setback.NO_RESULT

    def count_lasting_costs(self, target: float, curves: Sequence[Curve]) -> dict[int, float]:
        """Return the `costs`, which are infinite for a run that has lost the target in the end."""
        costs = self._costs(target, curves)
        for i, run in enumerate(self.configuration.runs):
            if np.isfinite(costs[i]) and has_lost_target(run, self.metric, self.split, target):
                costs[i] = np.inf
        return self.by_seed(dict(enumerate(costs)))

    def measure_resolution(self, target: float, axis: Axis = TIME) -> float:
        """Return the cost by which the target may have held before an evaluation showed it, the median over runs."""
        gaps = []
        for run, timed, counted in zip(self.configuration.runs, self.curves, self.updates, strict=True):
            i = int(np.searchsorted(timed.x, convergence.to_hold(timed, target, HOLD, self.metric.better)))
            if 0 < i < timed.x.size:
                spent = run.trace_metric(self.metric.name, self.split, axis).x
                skips_updates = counted.x[i] - counted.x[i - 1] > 1
                gaps.append(spent[i] - spent[i - 1] if skips_updates else 0.0)
        return float(np.median(gaps)) if gaps else float("nan")

    def reached(self, target: float) -> float:
        """Return the share of runs that reach the target, the mean over seeds of each seed's share."""
        if np.isnan(target):
            return float("nan")
        finite = np.isfinite(self._costs(target, self.curves)).astype(float)
        return float(np.mean([*self.by_seed(dict(enumerate(finite))).values()]))

    def by_seed(self, values: Mapping[int, float]) -> dict[int, float]:
        """Return the mean over each seed's repetitions of values of runs, which are given by position."""
        return seed_means([run.seed for run in self.configuration.runs], values)

    def _costs(self, target: float, curves: Sequence[Curve]) -> list[float]:
        if np.isnan(target):
            return [float("nan")] * len(curves)
        if (record := self.configuration.record) is None or record.goal.target is None:
            return [convergence.to_target(curve, target, self.metric.better) for curve in curves]
        return [
            float(np.interp(time_s, timed.x, curve.x)) if np.isfinite(time_s) else time_s
            for time_s, timed, curve in zip(self._time_holding(target), self.curves, curves, strict=True)
        ]


def seed_means(seeds: Sequence[int], values: Mapping[int, float]) -> dict[int, float]:
    """Return the mean of the values of each seed, of values given by their position in `seeds`."""
    found: dict[int, list[float]] = {}
    for i, value in values.items():
        found.setdefault(seeds[i], []).append(value)
    return {seed: float(np.mean(some)) if len(some) > 1 else some[0] for seed, some in found.items()}


def measure(configuration: Configuration, metric: Metric, split: str) -> Measured:
    """Return a configuration with the curves of its runs."""
    curves = tuple(run.trace_metric(metric.name, split) for run in configuration.runs)
    updates = tuple(run.trace_metric(metric.name, split, "updates") for run in configuration.runs)
    return Measured(configuration, metric, split, curves, updates, {})


def row(measured: Measured, target: float) -> dict[str, Any]:
    """Return a configuration's own columns: status, final and best value, time and updates to the target."""
    configuration, finals = measured.configuration, np.array([*measured.finals.values()])
    times, updates = (measured.costs(target, curves) for curves in (measured.curves, measured.updates))
    return {
        "configuration": str(configuration.label),
        "seeds": len(configuration.seeds),
        "runs": len(configuration.runs),
        "status": configuration.status,
        "metric": f"{split_name(configuration.runs, measured.split)} {measured.metric.name}",
        "better": measured.metric.better,
        **statistics.mean_interval(finals).columns("final"),
        "final_std": finals.std(ddof=1) if finals.size > 1 and np.isfinite(finals).all() else np.nan,
        **statistics.mean_interval([*measured.bests.values()]).columns("best"),
        "target": target,
        **statistics.median_interval([*times.values()]).columns("time_to_target_s"),
        "success_rate": measured.reached(target),
        "updates_to_target": statistics.median_interval([*updates.values()]).value,
        **measured_momentum(configuration).momentum.columns("implicit_momentum"),
    }


def judge_configuration(measured: Measured, target: float) -> dict[str, Any]:
    """Return the columns for verdicts: health, and whether and from when the target holds."""
    verdicts = Counter(each.health for each in map(diagnose_run, measured.configuration.runs) if each)
    counts = ", ".join(f"{health} {count}" for health, count in verdicts.most_common())
    is_unanimous = list(verdicts.values()) == [len(measured.curves)]
    times = list(measured.hold_target(target).values())
    first_times = list(measured.costs(target, measured.curves).values())
    lost_share = np.mean(np.isfinite(first_times) & np.isinf(times))
    return {
        "health": str(*verdicts) if is_unanimous else counts or None,
        **statistics.median_interval(times).columns(HELD),
        "time_resolution_s": measured.measure_resolution(target),
        "lost_target": bool(lost_share >= 0.5),
        HOLD_RATE: np.nan if np.isnan(target) else float(np.isfinite(times).mean()),
    }


def tabulate_costs(measured: Measured, target: float) -> dict[str, float]:
    """Return the columns `OTHER_COSTS`; NaN where a run lacks a cost, or its table of commits is damaged."""
    columns: dict[str, float] = {}
    for axis, kind in COSTS.items():
        if axis != TIME and not any(run.refuse_cost(axis) for run in measured.configuration.runs):
            with suppress(ResultsError):
                by_seed = measured.hold_target(target, axis)
                columns |= statistics.median_interval(list(by_seed.values())).columns(kind.column)
    return columns


def order_configuration(measured: Measured, target: float) -> dict[str, tuple[float, ...]]:
    """Return the columns `ORDERS`."""
    by_time = measured.score_times(target).estimate()
    return {FINAL_ORDER: by_time.tie_break, TIME_ORDER: by_time.order}


def against(measured: Measured, base: Measured, target: float) -> dict[str, Any]:
    """Return a configuration's columns relative to a reference, over runs paired by seed."""
    times = divide_medians(*(one.count_lasting_costs(target, one.curves) for one in (base, measured)))
    updates = divide_medians(*(one.count_lasting_costs(target, one.updates) for one in (base, measured)))
    difference = subtract_paired(measured.finals, {} if measured is base else base.finals)
    return {
        "reference": str(base.configuration.label),
        **times.columns("te_target"),
        **_area_ratio(measured, base).columns("te_area"),
        **difference.columns("difference"),
        "verdict": None if measured is base else measured.score_finals().judge(base.score_finals()),
        **updates.columns("se_target"),
    }


def _area_ratio(measured: Measured, base: Measured) -> Interval:
    """Return temporal efficiency, second definition, over finished runs; see `efficiency.matrix`."""
    curves, seeds = [], []
    for one in (measured, base):
        ended = [(run.seed, c) for run, c in zip(one.configuration.runs, one.curves, strict=True) if run.finished]
        seeds.append([seed for seed, _ in ended])
        curves.append([curve for _, curve in ended])
    return Interval(*efficiency.matrix(curves, seeds, measured.metric.better)[:, 0, 1].tolist())

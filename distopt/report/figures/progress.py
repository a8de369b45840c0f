"""The curves of a run over its progress, such as time or bytes, and the axis that shows it."""

from collections.abc import Sequence

import matplotlib.axis
import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.ticker import EngFormatter, MaxNLocator

from distopt.analysis.comparison.grouping import Group
from distopt.analysis.goal import Goal
from distopt.metrics.convergence import Curve
from distopt.report.figures.options import current
from distopt.report.figures.style import name_axis
from distopt.report.figures.ticks import label_logarithmic
from distopt.runs.results import Columns, Run
from distopt.schema.costs import COSTS, TIME, Axis
from distopt.schema.run import GLOBAL_BATCH

X_LABELS: dict[Axis, str] = {
    "samples": "samples processed by all workers",
    "tokens": "tokens processed by all workers",
    "bytes": "data sent, up and down",
    "bytes_up": "data uploaded by all workers",
    "epochs": "epochs",
}
CLOCKS = {"virtual": "simulated time (s)", "wall": "wall-clock time (s)"}
LOGGED = "commits"  # takes the place of a split for what commits record, such as a rule's own metrics
POINTS = 500  # of a curve of such a quantity; with more updates, a point is the mean of several


def choose_x(group: Group) -> Axis:
    """Return the axis of a group's curves: the cost that ranks it, or for final values that of its budget."""
    if group.tuning:
        return choose_tuned_x(group.tuning.goal, group.runs)
    return choose_budget_axis(group.runs) if group.question.asks_final else group.axis


def choose_tuned_x(goal: Goal, runs: Sequence[Run]) -> Axis:
    """Do likewise for the final runs of a tuning."""
    asks_final = goal.target is None and goal.within is None and goal.axis == TIME
    return choose_budget_axis(runs) if asks_final else goal.axis


def choose_budget_axis(runs: Sequence[Run]) -> Axis:
    """Return tokens or updates if all runs have their budget in them, with a global batch samples, and else time."""
    if not runs or any(run.config["stop"].get("seconds") for run in runs):
        return TIME
    if all(run.config["stop"].get("updates") for run in runs):
        return "updates"
    if all(run.config.get("tokens") and run.has_axis("tokens") for run in runs):
        return "tokens"
    if all(run.config.get(GLOBAL_BATCH) for run in runs):
        return "tokens" if all(run.has_axis("tokens") for run in runs) else "samples"
    return TIME


def x_label(x: Axis, runs: Sequence[Run]) -> str:
    """Return the name and unit of an axis: of time with the kind of clock, of updates with what they are."""
    if x == "updates":
        kinds = {run.updates for run in runs}
        return kinds.pop() if len(kinds) == 1 else "updates"
    clocks = {run.info["clock"] for run in runs}
    return X_LABELS.get(x) or (CLOCKS[clocks.pop()] if len(clocks) == 1 else "time (s)")


def format_x_axis(axes: Axes, x: Axis, runs: Sequence[Run], entry: float = 0.0) -> None:
    """Label and scale an axis of progress, after its curves are drawn. A logarithmic one begins soon before `entry`."""
    axes.set_xlabel(name_axis(x_label(x, runs), x))
    if current().xscale == "log":
        axes.set_xscale("log")
        axes.set_xlim(left=max(axes.get_xlim()[0], entry / 2))
        label_logarithmic(axes.xaxis)
    else:
        axes.set_xlim(left=0)
        axes.xaxis.set_major_locator(MaxNLocator(6, steps=[1, 2, 5, 10]))
    format_cost_ticks(axes.xaxis, x)


def format_cost_ticks(axis: matplotlib.axis.Axis, cost: Axis) -> None:
    """Write bytes and large counts with SI prefixes."""
    if COSTS[cost].is_traffic:
        axis.set_major_formatter(EngFormatter(unit="B", sep=" "))
    elif cost in ("samples", "tokens", "updates"):
        axis.set_major_formatter(EngFormatter(sep=""))


def list_logged(run: Run) -> list[str]:
    """Return the numeric columns of a run's commits."""
    return [str(name) for name in run.commits.select_dtypes("number")]


def run_curve(run: Run, metric: str, split: str, x: Axis) -> Curve:
    """Return a metric of a run over x, see `metrics.convergence.curve`; it is empty if the run lacks either."""
    if not run.has_axis(x) or (split == LOGGED and (metric not in list_logged(run) or run.commits.empty)):
        return Curve(np.empty(0), np.empty(0))
    if split == LOGGED:
        return run.trace_metric("value", split, x, _tabulate_logged(run.commits, metric))
    return run.trace_metric(metric, split, x)


def select_visible(curve: Curve) -> Curve:
    """Return a curve without its point at 0 if the axis is logarithmic."""
    if current().xscale != "log":
        return curve
    return Curve(curve.x[curve.x > 0], curve.y[curve.x > 0])


def _tabulate_logged(commits: pd.DataFrame, metric: str) -> Columns:
    """Return a column of commits in the form of evaluations, with its mean in each update, or each few, as `value`."""
    updates_per_point = max(1, -(-int(commits["update"].max()) // POINTS))
    points = (commits["update"] - 1) // updates_per_point
    columns = {
        "value": commits[metric].groupby(points).mean(),
        "update": commits["update"].groupby(points).max(),
        "time_s": commits["time_s"].groupby(points).max().cummax(),
        "samples": commits["samples"].groupby(points).sum().cumsum(),
    }
    table = {name: column.to_numpy() for name, column in columns.items()}
    return table | {"split": np.full(len(table["update"]), LOGGED)}

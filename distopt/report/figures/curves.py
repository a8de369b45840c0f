"""The convergence figure: metrics of the center, or of what is evaluated instead, over any axis, all runs in one."""

from collections.abc import Sequence
from typing import Any

import numpy as np
from matplotlib.axes import Axes
from matplotlib.lines import Line2D
from matplotlib.ticker import EngFormatter, MaxNLocator

from distopt.metrics import convergence
from distopt.metrics.convergence import Axis, Curve
from distopt.records import CLIENT_MEAN, WORST_TENTH, Metric
from distopt.report.comparison.grouping import Configuration, split_name
from distopt.report.figures.literal import Figure
from distopt.report.figures.options import current
from distopt.report.figures.style import (
    COLUMN,
    PAGE,
    add_caption,
    add_legend,
    appearance,
    legend_height,
    log_values,
    row_of,
    steep,
    wide,
)
from distopt.runs.results import Run

X_LABELS: dict[Axis, str] = {
    "samples": "samples processed by all workers",
    "bytes": "data sent, up and down",
    "epochs": "epochs",
}
CLOCKS = {"virtual": "simulated time (s)", "wall": "wall-clock time (s)"}
LINES = ("-", "--")
SCORES = ("accuracy", "auc", "f1", "r2", "ndcg_at_10", "hit_at_10")  # metrics whose best value is 1


def convergence_figure(
    configurations: Sequence[Configuration], x: Axis = "time", metrics: Sequence[str] | None = None
) -> Figure:
    """Draw each metric of the runs, or those named, over x in a panel.

    Validation is solid, train dashed, shaded between the extremes over seeds. An unfinished run is a separate thin line
    that ends in a cross. Metrics that no run has (analytic functions have no accuracy) get no panel.
    """
    runs = [run for configuration in configurations for run in configuration.runs]
    known = {metric.name: metric for run in runs for metric in run.metrics}
    shown = [metric for name, metric in known.items() if metrics is None or name in metrics]
    splits = [s for s in ("validation", "train") if any((run.evals["split"] == s).any() for run in runs)]
    splits = [split for split in splits if split == current().split] or splits
    width, legend = PAGE if len(shown) > 1 else COLUMN, _legend(configurations, splits)
    height = 2.3 + 0.4 * current().caption + legend_height([str(entry.get_label()) for entry in legend], wide(width))
    figure, panels = row_of(len(shown), width, height)
    record, notes = configurations[0].record, []
    if record and (absent := [name for name in record.contenders if all(name != c.name for c in configurations)]):
        notes.append(f"without a final run: {', '.join(absent)}")
    for axes, metric in zip(panels, shown, strict=True):
        for configuration, shade, mark in appearance(configurations):
            for split, line in zip(splits, LINES, strict=False):
                look = {"color": shade, "linestyle": line, "marker": mark if line == "-" else ""}
                _draw(axes, configuration, metric.name, split, x, look)
        name = f"{split_name(runs, splits[0])} {metric.name}" if current().split in splits else metric.name
        name = f"1 − {name}" if _as_error(metric.name) else name
        axes.set(xlabel=x_label(x, runs), ylabel=f"{name} ({metric.unit})" if metric.unit else name)
        _limits(axes, runs, metric, splits, x)
        if record and record.goal.metric.name == metric.name and (target := record.goal.target) is not None:
            axes.axhline(1 - target if _as_error(metric.name) else target, color="0.3", linestyle=":", linewidth=0.8)
            notes.append(f"dotted: target {target:.4g}")
    if ylim := current().ylim:
        if ylim[0] <= 0:
            panels[0].set_yscale("linear")
        panels[0].set_ylim(*ylim)
    add_legend(figure, legend)
    repeated = any(len(configuration.finished) > 1 for configuration in configurations)
    add_caption(figure, configurations, " · ".join(["shade: range over seeds"] * repeated + notes))
    return figure


def x_label(x: Axis, runs: Sequence[Run]) -> str:
    """Return the name and unit of an axis: of time with the kind of clock, of updates with what they are."""
    if x == "updates":
        kinds = {run.updates for run in runs}
        return kinds.pop() if len(kinds) == 1 else "updates"
    clocks = {run.info["clock"] for run in runs}
    return X_LABELS.get(x) or (CLOCKS[clocks.pop()] if len(clocks) == 1 else "time (s)")


def run_curve(run: Run, metric: str, split: str, x: Axis) -> Curve:
    """Return a metric of what a run evaluated over x (see `metrics.convergence.curve`); without data no epochs."""
    if x == "epochs" and not run.info.get("train_samples"):
        return Curve(np.empty(0), np.empty(0))
    sent = run.sent if x == "bytes" else None
    return convergence.curve(run.columns, metric, split, x, sent=sent, train_samples=run.info.get("train_samples"))


def is_score(metric: str) -> bool:
    """Return whether the best value of a metric is 1."""
    return metric.removeprefix("average_").removeprefix(CLIENT_MEAN).removeprefix(WORST_TENTH) in SCORES


def _as_error(metric: str) -> bool:
    return current().error and is_score(metric)


def _plotted(run: Run, metric: str, split: str, x: Axis) -> Curve:
    curve = run_curve(run, metric, split, x)
    return Curve(curve.x, 1 - curve.y) if _as_error(metric) else curve


def _draw(axes: Axes, runs: Configuration, metric: str, split: str, x: Axis, look: dict[str, Any]) -> None:
    curves = [_plotted(run, metric, split, x) for run in runs.finished]
    band = convergence.aggregate(curves, [run.seed for run in runs.finished])
    width = 1.3 if look["marker"] else 0.8
    if np.isfinite(band.mean).any():  # matplotlib cannot place markers on a line without finite points
        axes.plot(band.x, band.mean, linewidth=width, markevery=0.15, label=f"{runs.label} ({split})", **look)
    if len(curves) > 1 and look["marker"]:
        axes.fill_between(band.x, band.low, band.high, color=look["color"], alpha=0.2, linewidth=0)
    for run in runs.runs:
        if not run.finished:
            broken = _plotted(run, metric, split, x)
            axes.plot(broken.x, broken.y, linewidth=0.7, color=look["color"], linestyle=look["linestyle"])
            axes.plot(broken.x[-1:], broken.y[-1:], "X", color=look["color"], label=f"{runs.label} ({run.status})")


def _limits(axes: Axes, runs: Sequence[Run], metric: Metric, splits: Sequence[str], x: Axis) -> None:
    """Set the range of y by finished runs, so that diverged runs may leave the figure; a steep fall is logarithmic.

    So is that of a metric whose best value is 0, where values that rounding has left at 0 or below are not drawn.
    """
    axes.set_xlim(left=0)
    axes.xaxis.set_major_locator(MaxNLocator(5))
    if x in ("samples", "bytes", "updates"):
        axes.xaxis.set_major_formatter(EngFormatter(unit="B" if x == "bytes" else "", sep=" " if x == "bytes" else ""))
    chosen = [run for run in runs if run.finished] or runs
    values = np.concatenate([[], *(_plotted(run, metric.name, each, "time").y for run in chosen for each in splits)])
    error = _as_error(metric.name)
    values = values[np.isfinite(values) & (values > 0)] if metric.vanishes or error else values[np.isfinite(values)]
    if not values.size or values.min() == values.max():
        return
    if error or (metric.better == "lower" and steep(values)):
        log_values(axes, values.max() / values.min())
        axes.set_ylim(values.min() / 1.2, values.max() * 1.2)
    else:
        margin = 0.05 * (values.max() - values.min())
        axes.set_ylim(values.min() - margin, values.max() + margin)


def _legend(configurations: Sequence[Configuration], splits: Sequence[str]) -> list[Line2D]:
    """Return the entries of the legend: configurations, then the meaning of line styles and crosses."""
    entries = [
        Line2D([], [], color=shade, marker=mark, label=configuration.label)
        for configuration, shade, mark in appearance(configurations)
    ]
    styles = zip(splits, LINES, strict=False) if len(splits) > 1 else []
    runs = [run for configuration in configurations for run in configuration.runs]
    keys = [Line2D([], [], color="0.3", linestyle=line, label=split_name(runs, split)) for split, line in styles]
    ends = sorted({run.status for c in configurations for run in c.runs if not run.finished})
    keys += [Line2D([], [], color="0.3", marker="X", linestyle="", label=", ".join(ends))] if ends else []
    return entries + keys

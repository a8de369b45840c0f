"""The convergence figure: any metric of the runs over any measure of their progress, all runs in one."""

from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from itertools import product
from typing import Any, NamedTuple

import numpy as np
from matplotlib.axes import Axes
from matplotlib.lines import Line2D

from distopt.analysis.comparison.experiment import GLOBAL_MODEL, describe_evaluated
from distopt.analysis.comparison.grid import split_by_workload
from distopt.analysis.comparison.grouping import Configuration, split_name
from distopt.analysis.labels import find_label
from distopt.metrics import convergence
from distopt.metrics.convergence import Array, Curve
from distopt.records import Metric, split_prefix
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import choose_method_looks, space_markers
from distopt.report.figures.options import Look, current, knowing
from distopt.report.figures.progress import LOGGED, format_x_axis, run_curve, select_visible
from distopt.report.figures.ranges import UNLIMITED, Limits, find_limits, select_stable
from distopt.report.figures.style import (
    COLUMN,
    PAGE,
    PANEL,
    add_caption,
    add_legend,
    apply_y_options,
    legend_height,
    log_values,
    name_axis,
    row_of,
    steep,
    wide,
    wrap,
    wrap_heading,
)
from distopt.runs.results import Run
from distopt.schema.costs import Axis
from distopt.tasks.metric_names import is_score

THICK: dict[str, Any] = {"linewidth": 1.9, "markersize": 4}
LINES = ("-", "--")
PROGRESS = ("update", "time_s", "samples", "split")  # the columns of evaluations that are no metrics


class Target(NamedTuple):
    """A value of a metric that is drawn as a line."""

    metric: Metric
    value: float  # NaN if there is none


class Workload(NamedTuple):
    """What a column of panels shows."""

    title: str
    members: Sequence[Configuration]
    peers: Sequence[Configuration]  # of all workloads that share its ranges
    target: Target | None = None  # a dotted line
    focus: Limits | None = None  # narrows the axis of the target's metric
    leaders: Sequence[str] = ()  # the labels of thick lines


class Panel(NamedTuple):
    """What a row of panels shows."""

    metric: Metric
    splits: Sequence[str]
    x: Axis
    values: Array  # that its vertical axis holds, see `select_range`
    is_first: bool = True  # the user's limits are for this one


def convergence_figure(
    configurations: Sequence[Configuration], x: Axis = "time", metrics: Sequence[str] | None = None
) -> Figure | None:
    """Draw all configurations as `draw_curves` does; workloads, such as worker counts, have panels of their own."""
    record, target = configurations[0].record, None
    if record and record.goal.target is not None:
        target = Target(record.goal.metric, record.goal.target)
    titled = split_by_workload(configurations).items()
    return draw_curves([Workload(title, members, configurations, target) for title, members in titled], x, metrics)


def draw_curves(
    workloads: Sequence[Workload], x: Axis, metrics: Sequence[str] | None, notes: Sequence[str] = ()
) -> Figure | None:
    """Draw each metric of the runs, or the named columns of their evaluations or commits, over x in a panel.

    Validation is solid, train dashed, shaded between the extremes over seeds. An unfinished run is a separate thin line
    that ends in a cross. A metric without a finite value gets no panel; None if no metric has one.
    """
    configurations = [each for workload in workloads for each in workload.members]
    runs = [run for configuration in configurations for run in configuration.runs]
    shown = _choose_panels(runs, metrics, x)
    if not shown:
        return None
    drawn = [each for each in configurations if _has_values(each.runs, shown, x)]
    looks = choose_method_looks(configurations)
    notes = [*notes, *_list_absent(workloads, drawn)]
    legend = _legend(drawn, looks, max(shown.values(), key=len))
    labels = [each.label for each in configurations]
    with knowing(labels):
        figure, panels = _lay_out(len(shown), len(workloads), [str(entry.get_label()) for entry in legend])
    select_cached = cache(select_range)
    for axes, ((metric, splits), workload) in zip(panels, product(shown.items(), workloads), strict=True):
        peers = tuple(run for each in workload.peers for run in each.runs)
        values = select_cached(peers, metric, (*splits,), x, workload.target, workload.focus)
        workload = workload._replace(members=[each for each in workload.members if each in drawn])
        notes += draw_panel(axes, workload, Panel(metric, splits, x, values, metric == next(iter(shown))), looks)
    with knowing(labels):
        add_legend(figure, legend)
    repeated = any(len(configuration.finished) > 1 for configuration in configurations)
    add_caption(figure, configurations, " · ".join(["shade: range over seeds"] * repeated + [*dict.fromkeys(notes)]))
    return figure


def draw_panel(axes: Axes, workload: Workload, panel: Panel, looks: Mapping[str, Look]) -> Iterator[str]:
    """Draw the curves of one workload, and yield what the caption must say of them."""
    (title, members, peers, target, focus, leaders), (metric, splits, x, values, is_first) = workload, panel
    runs = [run for configuration in peers for run in configuration.runs]
    for i, configuration in enumerate(members):
        shade, mark, _ = looks[configuration.label]
        emphasis = THICK if configuration.label in leaders else {}
        for split, line in zip(splits, LINES, strict=False):
            look = {"color": shade, "linestyle": line, "marker": mark, "markevery": space_markers(i, len(members))}
            _draw(axes, configuration, metric.name, split, x, look | emphasis)
    axes.set_title(wrap_heading(title, 30), loc="left")
    prefix, name = split_prefix(metric.name)
    name = prefix.replace("_", " ") + name
    name = f"{split_name(runs, splits[0])} {name}" if current().split in splits else name
    name = f"1 − {name}" if _as_error(metric.name) else name
    axes.set_ylabel(name_axis(f"{name} ({metric.unit})" if metric.unit else name, metric.name))
    _fit_range(axes, values, metric)
    apply_y_options(axes, values, name, with_limits=is_first)
    format_x_axis(axes, x, runs, _find_entry(axes) if focus else 0.0)
    if target and target.metric.name == metric.name and np.isfinite(target.value):
        height = 1 - target.value if _as_error(metric.name) else target.value
        axes.axhline(height, color="0.3", linestyle=":", linewidth=0.8)
        yield f"dotted: target {target.value:.15g}"
    if splits == [LOGGED]:
        yield f"{metric.name}: mean over commits"
    elif is_first and (evaluated := describe_evaluated(runs, metric.name)) != GLOBAL_MODEL:
        yield f"evaluated: {evaluated}"


def _find_entry(axes: Axes) -> float:
    """Return the x at which the first curve enters a panel; 0 if none does."""
    low, high = axes.get_ylim()
    points = np.concatenate([np.empty((0, 2)), *(np.asarray(line.get_xydata()) for line in axes.lines)])
    return float(min(points[(low <= points[:, 1]) & (points[:, 1] <= high), 0], default=0.0))


def _lay_out(metrics: int, workloads: int, labels: Sequence[str]) -> tuple[Figure, list[Axes]]:
    """Return a figure, and its panels by metric and then by workload. With several of both, a metric begins a row."""
    width = PAGE if metrics * workloads > 1 else COLUMN
    height = 2.3 + 0.4 * current().caption + legend_height(labels, wide(width))
    if workloads == 1:
        return row_of(metrics, width, height)
    rows = -(-workloads // max(1, int(wide(width) / PANEL - 0.2)))  # of one metric
    figure = Figure(figsize=(wide(width), height + 2.0 * (metrics * rows - 1)), layout="constrained")
    grid = figure.subplots(metrics * rows, -(-workloads // rows), squeeze=False).reshape(metrics, -1)
    for unused in grid[:, workloads:].flat:
        unused.remove()
    return figure, list(grid[:, :workloads].flat)


def _choose_panels(runs: Sequence[Run], names: Sequence[str] | None, x: Axis) -> dict[Metric, list[str]]:
    """Return the metrics that have something to show, each with its splits."""
    known = {metric.name: metric for run in runs for metric in (run.all_metrics if names else run.metrics)}
    splits = [s for s in ("validation", "train") if any((run.columns["split"] == s).any() for run in runs)]
    splits = [split for split in splits if split == current().split] or splits
    panels = {metric: splits for name, metric in known.items() if names is None or name in names}
    for name in names or ():
        if name not in known:
            is_evaluated = name not in PROGRESS and any(name in run.columns for run in runs)
            panels[Metric(name, is_directed=False)] = splits if is_evaluated else [LOGGED]
    return {metric: own for metric, own in panels.items() if _has_values(runs, {metric: own}, x)}


def _has_values(runs: Sequence[Run], panels: dict[Metric, list[str]], x: Axis) -> bool:
    curves = (_plotted(run, metric.name, split, x) for run in runs for metric in panels for split in panels[metric])
    return any(np.isfinite(curve.y).any() for curve in curves)


def _list_absent(workloads: Sequence[Workload], drawn: Sequence[Configuration]) -> list[str]:
    """Return notes on the configurations and contenders that have no line."""
    notes = []
    labels = [
        each.label.add_settings(find_label(title))
        for title, members, *_ in workloads
        for each in members
        if each not in drawn
    ]
    if labels:
        notes.append(f"without values: {', '.join(wrap(label, 200) for label in labels)}")
    configurations = workloads[0].members
    record = configurations[0].record
    if record and (absent := [name for name in record.contenders if all(name != c.name for c in configurations)]):
        notes.append(f"without a final run: {', '.join(wrap(name, 200) for name in absent)}")
    return notes


def _as_error(metric: str) -> bool:
    return current().error and is_score(metric)


def _plotted(run: Run, metric: str, split: str, x: Axis) -> Curve:
    curve = select_visible(run_curve(run, metric, split, x))
    return Curve(curve.x, 1 - curve.y) if _as_error(metric) else curve


def _draw(axes: Axes, runs: Configuration, metric: str, split: str, x: Axis, look: dict[str, Any]) -> None:
    curves = [_plotted(run, metric, split, x) for run in runs.finished]
    band = convergence.aggregate(curves, [run.seed for run in runs.finished])
    is_main = look["linestyle"] == LINES[0]
    weight: dict[str, Any] = {} if is_main else {"linewidth": 0.8, "markersize": 3, "markerfacecolor": "white"}
    if np.isfinite(band.mean).any():  # matplotlib cannot place markers on a line without finite points
        axes.plot(band.x, band.mean, markeredgewidth=0.7, label=f"{runs.label} ({split})", **look | weight)
    if len(curves) > 1 and is_main:
        axes.fill_between(band.x, band.low, band.high, color=look["color"], alpha=0.2, linewidth=0)
    for run in runs.runs:
        if not run.finished:
            broken = _plotted(run, metric, split, x)
            axes.plot(broken.x, broken.y, linewidth=0.7, color=look["color"], linestyle=look["linestyle"])
            axes.plot(broken.x[-1:], broken.y[-1:], "X", color=look["color"], label=f"{runs.label} ({run.status})")


def select_range(
    runs: Sequence[Run], metric: Metric, splits: Sequence[str], x: Axis, target: Target | None, focus: Limits | None
) -> Array:
    """Return the values, as they are drawn, that a metric's axis must hold. Unstable runs may leave the figure."""
    limits = find_limits(runs, metric, splits)
    chosen = select_stable(runs) if limits == UNLIMITED else [run for run in runs if run.finished]
    curves = [select_visible(run_curve(run, metric.name, split, x)) for run in chosen for split in splits]
    values = limits.select(np.concatenate([curve.y for curve in curves]))
    if target and target.metric.name == metric.name:
        values = np.append(values.clip(*(focus or UNLIMITED)), target.value)
    if _as_error(metric.name):
        values = 1 - values
    if metric.vanishes or _as_error(metric.name):  # a logarithmic axis cannot show what rounding has left at 0 or below
        values = values[values > 0]
    return values[np.isfinite(values)]


def _fit_range(axes: Axes, values: Array, metric: Metric) -> None:
    """Set the range of y to some values. An error, and a metric that falls steeply, get a logarithmic axis."""
    if not values.size or values.min() == values.max():
        return
    if _as_error(metric.name) or (metric.better == "lower" and steep(values)):
        log_values(axes)
        axes.set_ylim(values.min() / 1.2, values.max() * 1.2)
    else:
        margin = 0.05 * (values.max() - values.min())
        axes.set_ylim(values.min() - margin, values.max() + margin)


def _legend(drawn: Sequence[Configuration], looks: Mapping[str, Look], splits: Sequence[str]) -> list[Line2D]:
    """Return the entries of the legend: configurations, then the meaning of line styles and crosses."""
    labels = dict.fromkeys(each.label for each in drawn)
    entries = [Line2D([], [], color=looks[label].color, marker=looks[label].marker, label=label) for label in labels]
    styles = zip(splits, LINES, strict=False) if len(splits) > 1 else []
    runs = [run for configuration in drawn for run in configuration.runs]
    keys = [Line2D([], [], color="0.3", linestyle=line, label=split_name(runs, split)) for split, line in styles]
    ends = sorted({run.status for run in runs if not run.finished})
    keys += [Line2D([], [], color="0.3", marker="X", linestyle="", label=", ".join(ends))] if ends else []
    return entries + keys

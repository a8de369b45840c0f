"""The consensus figure: how far workers without a server are apart, and what that costs their single models."""

from collections.abc import Sequence
from typing import Any

import numpy as np
from matplotlib.axes import Axes

from distopt.analysis.comparison.grouping import Configuration
from distopt.metrics import convergence
from distopt.records import CONSENSUS, MEAN_REPLICA, WORST_REPLICA
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import appearance
from distopt.report.figures.progress import format_x_axis, run_curve, select_visible
from distopt.report.figures.ranges import select_stable
from distopt.report.figures.style import (
    COLUMN,
    PAGE,
    add_caption,
    add_legend,
    legend_height,
    list_entries,
    row_of,
    wide,
)
from distopt.report.figures.ticks import label_logarithmic
from distopt.schema.costs import Axis

STEEP = 30  # above this ratio of the largest distance to the 0.1 quantile the axis is logarithmic


def consensus_figure(configurations: Sequence[Configuration], x: Axis = "time") -> Figure | None:
    """Draw `consensus_distance` over x: the mean over seeds, shaded between the extremes.

    Of a single run a second panel shows the primary metric of the workers' mean, and of single workers their mean and
    their worst, if it evaluated them. None if no run recorded the distance.
    """
    shown = [c for c in configurations if all(CONSENSUS in run.evals and len(run.evals) for run in c.runs)]
    if not shown:
        return None
    runs = [run for configuration in shown for run in configuration.runs]
    alone = len(runs) == 1 and any(name.startswith(MEAN_REPLICA) for name in runs[0].evals.columns)
    width = PAGE if alone else COLUMN
    figure, panels = row_of(2 if alone else 1, width, 2.5 + legend_height([c.label for c in shown], wide(width)))
    for configuration, shade, mark in appearance(shown):
        drawn = configuration.finished or configuration.runs
        curves = [select_visible(run_curve(run, CONSENSUS, _split(configuration), x)) for run in drawn]
        band = convergence.aggregate(curves, [run.seed for run in drawn])
        if np.isfinite(band.mean).any():
            look: dict[str, Any] = {"color": shade, "marker": mark, "markevery": 0.15}
            panels[0].plot(band.x, band.mean, label=configuration.label, **look)
            panels[0].fill_between(band.x, band.low, band.high, color=shade, alpha=0.2, linewidth=0)
    distances = [run.columns[CONSENSUS] for run in select_stable(runs)]
    _scale(panels[0], np.concatenate(distances))
    panels[0].set(ylabel="consensus distance")
    if alone:
        _replicas(panels[1], shown[0], x)
    for axes in panels:
        format_x_axis(axes, x, runs)
    add_legend(figure, list_entries(panels[-1]))
    add_caption(figure, shown)
    return figure


def _split(configuration: Configuration) -> str:
    """Return the split that is drawn: `validation` where there is one."""
    return "validation" if (configuration.runs[0].evals["split"] == "validation").any() else "train"


def _replicas(axes: Axes, configuration: Configuration, x: Axis) -> None:
    """Draw the primary metric of the mean of all workers, and of single ones."""
    (run,), (metric, *_), split = configuration.runs, configuration.runs[0].metrics, _split(configuration)
    ((_, shade, _),) = appearance([configuration])
    looks = {"": ("workers' mean", "-", 1.3), MEAN_REPLICA: ("single workers, mean", "--", 1.0)}
    looks |= {WORST_REPLICA: ("worst worker", ":", 1.0)}
    curves = {prefix: select_visible(run_curve(run, f"{prefix}{metric.name}", split, x)) for prefix in looks}
    for (prefix, (label, line, width)), marker in zip(looks.items(), "o+x", strict=True):
        is_sparse = len(curves[prefix].x) < len(curves[""].x)  # a line between its points would seem to lag
        look: dict[str, Any] = {"linestyle": "none", "marker": marker} if is_sparse else {"linestyle": line}
        axes.plot(*curves[prefix], color=shade if not prefix else "0.3", linewidth=width, label=label, **look)
    unit = f" ({metric.unit})" if metric.unit else ""
    axes.set(ylabel=f"{split} {metric.name}{unit}")


def _scale(axes: Axes, values: convergence.Array) -> None:
    """Fit the y-axis to some distances; it is logarithmic if they are steep."""
    positive = values[np.isfinite(values) & (values > 0)]
    if positive.size and positive.max() > STEEP * np.quantile(positive, 0.1):
        axes.set_yscale("log", nonpositive="mask")  # at first all are at one place
        label_logarithmic(axes.yaxis)
        axes.set_ylim(positive.min() / 1.2, positive.max() * 1.2)
    else:
        axes.set_ylim(0, 1.05 * positive.max() if positive.size else None)

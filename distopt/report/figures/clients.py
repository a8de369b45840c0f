"""The figure of clients: how well the common model serves their mean and their worst tenth, and each at the end."""

from collections.abc import Sequence

import numpy as np
import numpy.typing as npt
from matplotlib.lines import Line2D
from matplotlib.ticker import PercentFormatter

from distopt.analysis.comparison.grouping import Configuration
from distopt.errors import ResultsError
from distopt.metrics import convergence
from distopt.records import CLIENT_MEAN, CLIENTS, WORST_TENTH, Metric
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import appearance
from distopt.report.figures.progress import format_x_axis, run_curve, select_visible
from distopt.report.figures.ranges import select_stable
from distopt.report.figures.style import PAGE, add_caption, add_legend, fit_values, legend_height, row_of, wide
from distopt.runs.results import Run
from distopt.schema.costs import Axis
from distopt.system.files.spreadsheet import read_csv
from distopt.system.files.untrusted import BROKEN, reason

LINES = {CLIENT_MEAN: ("-", "mean over clients"), WORST_TENTH: (":", "worst tenth")}


def clients_figure(configurations: Sequence[Configuration], x: Axis = "time") -> Figure | None:
    """Draw the primary metric's mean over clients and over their worst tenth, and its final value by client.

    Curves are means over seeds, shaded between the extremes; the final values of all seeds are pooled. None if no run
    evaluated its clients.
    """
    shown = [c for c in configurations if all(map(_evaluated, c.runs))]
    if not shown:
        return None
    runs = [run for configuration in shown for run in configuration.runs]
    metric, split = runs[0].metrics[0], str(runs[0].columns["split"][-1])
    looks = appearance(shown)
    entries = [Line2D([], [], color=shade, marker=mark, label=each.label) for each, shade, mark in looks]
    entries += [Line2D([], [], color="0.3", linestyle=line, label=label) for line, label in LINES.values()]
    height = 2.6 + legend_height([str(entry.get_label()) for entry in entries], wide(PAGE))
    figure, (over, final) = row_of(2, PAGE, height)
    for configuration, shade, mark in looks:
        drawn = configuration.finished or configuration.runs
        for prefix, (line, _) in LINES.items():
            curves = [select_visible(run_curve(run, f"{prefix}{metric.name}", split, x)) for run in drawn]
            band = convergence.aggregate(curves, [run.seed for run in drawn])
            if np.isfinite(band.mean).any():
                over.plot(band.x, band.mean, line, color=shade, marker=mark if line == "-" else "", markevery=0.15)
                over.fill_between(band.x, band.low, band.high, color=shade, alpha=0.2, linewidth=0)
        if len(values := np.sort(np.concatenate([_final(run, metric) for run in drawn]))):
            values = values if metric.better == "higher" else values[::-1]
            edges = np.linspace(0, 1, len(values) + 1)
            final.stairs(values, edges, baseline=None, color=shade, linewidth=1.3, zorder=2)
    name = f"{split} {metric.name}" + (f" ({metric.unit})" if metric.unit else "")
    stable = select_stable(runs)
    stable_curves = [run_curve(run, f"{prefix}{metric.name}", split, x) for run in stable for prefix in LINES]
    fit_values(over, np.concatenate([curve.y for curve in stable_curves]), [])
    fit_values(final, np.concatenate([_final(run, metric) for run in stable]), [])
    over.set_ylabel(name)
    format_x_axis(over, x, runs)
    final.axvspan(0, 0.1, color="0.92", linewidth=0, zorder=0)
    final.set(xlabel="clients, from worst to best", ylabel=f"final {name}", xlim=(0, 1))
    final.xaxis.set_major_formatter(PercentFormatter(1))
    add_legend(figure, entries)
    add_caption(figure, shown, "grey: the worst tenth")
    return figure


def _evaluated(run: Run) -> bool:
    """Return whether a run's clients have values in the split that is drawn, the last one."""
    values, splits = run.columns.get(f"{WORST_TENTH}loss"), run.columns["split"]
    return values is not None and bool(np.isfinite(values[splits == splits[-1]]).any())


def _final(run: Run, metric: Metric) -> npt.NDArray[np.float64]:
    """Return the finite final values of a run's clients; none if it has not ended. Raises ResultsError."""
    if not (path := run.folder / CLIENTS).is_file():
        return np.empty(0)
    try:
        values: npt.NDArray[np.float64] = read_csv(path, ())[metric.name].to_numpy(np.float64)
    except BROKEN as error:
        raise ResultsError(f"{path}: cannot be read ({reason(error)}); remove it, or repeat the run") from None
    return values[np.isfinite(values)]

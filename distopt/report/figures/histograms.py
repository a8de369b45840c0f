"""The staleness figure: one small normalised histogram per configuration."""

import math
from collections.abc import Sequence

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.ticker import MaxNLocator

from distopt.analysis.comparison.grid import split_by_workload
from distopt.analysis.comparison.grouping import Configuration
from distopt.metrics import staleness
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import appearance
from distopt.report.figures.options import Color, current
from distopt.report.figures.style import COLUMN, PAGE, add_caption, more_lines, per_row, wide, wrap
from distopt.runs.results import Run

BINS = 60


def staleness_figure(configurations: Sequence[Configuration]) -> Figure | None:
    """Draw the share of commits with each staleness, commits of all seeds together, in one panel per configuration.

    The panels share the x-axis, which ends at the largest 0.999 quantile; the dotted line marks n - 1, the mean of an
    asynchronous run whose workers never wait. Workers that meet in pairs have no such mean. Configurations without a
    stale commit, such as synchronous ones, get no panel; None if no configuration has one, unless `draws_empty`.
    """
    looks = [look for look in appearance(configurations) if any(map(_has_stale_commit, look[0].runs))]
    if not looks and current().draws_empty:
        looks = [look for look in appearance(configurations) if any(len(run.commits) for run in look[0].runs)]
    if not looks:
        return None
    every, configurations = configurations, [configuration for configuration, *_ in looks]
    titles = [wrap(each.label) for each in configurations]
    places = _arrange_panels(configurations, every)
    rows = 1 + max(row for row, _ in places)
    columns = 1 + max(column for _, column in places)
    height = 0.7 + 1.25 * rows + (0.6 if columns == 1 else 0.0) + more_lines(titles) / columns
    figure = Figure(figsize=(wide(COLUMN if columns == 1 else PAGE), height), layout="constrained")
    grid = figure.subplots(rows, columns, squeeze=False, sharex=True)
    panels = [grid[place] for place in places]
    pooled = [pd.concat([run.commits for run in c.runs], ignore_index=True) for c in configurations]
    end = max(float(c["staleness"].quantile(0.999)) for c in pooled)
    note = ""
    for axes, commits, title, look in zip(panels, pooled, titles, looks, strict=True):
        configuration, shade, _ = look
        _draw(axes, commits, shade, width=1 + int(end) // BINS)
        if "partner" not in commits:
            expected = int(configuration.runs[0].config["workers"]) - 1
            if "region" in commits:  # each has a server of its own
                expected = int(commits.groupby("region")["worker"].nunique().max()) - 1
            if expected <= max(end, 1.0):
                axes.axvline(expected, ymax=0.86, color="0.2", linewidth=0.8, linestyle=":")
                note = "dotted: workers − 1, the mean if nobody waits"
        axes.set_title(title, loc="left")
        axes.set_xlim(-0.5, max(end, 1.0) + 0.5)
        axes.xaxis.set_major_locator(MaxNLocator(5, integer=True))
    for axes in grid.flat:
        if axes not in panels:
            axes.remove()
    lowest_panels = {column: grid[row, column] for row, column in sorted(places)}
    for axes in lowest_panels.values():
        axes.xaxis.set_tick_params(labelbottom=True)
        axes.set_xlabel("staleness (updates)", fontsize=7)
    figure.supylabel("share of the workers' results", fontsize=8)
    fresh = [wrap(each.label, 200) for each in every if each not in configurations]
    notes = [
        "staleness: how often the global model changed while a worker computed",
        note,
        f"never stale: {'; '.join(fresh)}" if fresh else "",
    ]
    add_caption(figure, every, " · ".join(filter(None, notes)))
    return figure


def _arrange_panels(shown: Sequence[Configuration], every: Sequence[Configuration]) -> list[tuple[int, int]]:
    """Return the row and column of each panel: methods by workloads, or else optimizers by their settings.

    Panels that form no such table, or one that is too wide both ways, fill the rows in their order.
    """
    headings: dict[tuple[Run, ...], tuple[str, str]] = {}
    for title, members in split_by_workload(every).items():
        for member in members:
            variant = member.label.replace_optimizer("")
            headings[member.runs] = (member.label, title) if title else (member.optimizer, variant)
    pairs = [headings[configuration.runs] for configuration in shown]
    rows = list(dict.fromkeys(row for row, _ in pairs))
    columns = list(dict.fromkeys(column for _, column in pairs))
    places = [(rows.index(row), columns.index(column)) for row, column in pairs]
    most_columns = per_row([configuration.label for configuration in shown], 5)
    if len(rows) > 1 and len(columns) > 1:
        if len(columns) <= most_columns:
            return places
        if len(rows) <= most_columns:
            return [(column, row) for row, column in places]
    row_count = math.ceil(len(shown) / most_columns)
    column_count = math.ceil(len(shown) / row_count)
    return [divmod(i, column_count) for i in range(len(shown))]


def _has_stale_commit(run: Run) -> bool:
    return bool((staleness.accepted(run.commits)["staleness"] > 0).any())


def _draw(axes: Axes, commits: pd.DataFrame, shade: Color, width: int) -> None:
    """Draw one histogram with bins of `width` updates, with mean and maximum in the top line."""
    _, shares = staleness.histogram(commits)
    heights = np.add.reduceat(shares, np.arange(0, shares.size, width))
    axes.stairs(heights, np.arange(heights.size + 1) * width - 0.5, fill=True, color=shade)
    numbers = staleness.describe(staleness.accepted(commits)["staleness"])
    note = f"mean {numbers['mean']:.1f}, max {numbers['max']:.0f}"
    axes.text(0.5, 0.99, note, transform=axes.transAxes, ha="center", va="top", fontsize=6, color="0.2")
    axes.set_ylim(0, 1.2 * heights.max())
    axes.yaxis.set_major_locator(MaxNLocator(3))
    axes.grid(False)

"""The figure of `distopt benchmark`: speed-up over one worker against exchange time / step time."""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pandas as pd
from matplotlib.axes import Axes

from distopt.advice.report.crossover import looks
from distopt.report.figures.literal import Figure
from distopt.report.figures.style import add_caption, wrap
from distopt.report.figures.ticks import label_logarithmic

WIDTH, HEIGHT = 4.4, 3.0  # of a panel with its labels, in inches
SPACING = 0.055  # between two labels, as a share of a panel's height
LETTERS = 18  # of a line of a label
MARGIN = 1.25  # factor by which the axis goes beyond the values


def draw_speedups(panels: Sequence[tuple[str, pd.DataFrame]], columns: int, caption: str = "") -> Figure:
    """Draw a directly labelled line per method; that of a method which is no baseline is thick, with its interval.

    Args:
        panels: row by row, a title and the `speedup` of each `optimizer` by `ratio`, with its interval and `baseline`.
        columns: panels in a row.
        caption: below the figure; it also explains the intervals, if any is drawn.
    """
    lines = -(-len(panels) // columns)
    figure = Figure(figsize=(WIDTH * columns, HEIGHT * lines), layout="constrained")
    grid = figure.subplots(lines, columns, squeeze=False, sharex=True)
    every = pd.concat([rows for _, rows in panels])
    styles = looks([*every["optimizer"].unique()])
    shown = every["speedup"][every["speedup"] > 0]
    limits = min([1, *shown]) / MARGIN, max([1, *shown]) * MARGIN
    for axes, (title, rows) in zip(grid.flat, panels, strict=False):
        axes.set(xscale="log", yscale="log", ylim=limits)
        axes.set_title(title, loc="left")
        _draw_panel(axes, rows, styles, has_intervals=bool(every["baseline"].all()))
        label_logarithmic(axes.xaxis, sorted(rows["ratio"].unique()))
        label_logarithmic(axes.yaxis)
    for axes in grid[-1]:
        axes.set_xlabel("exchange time / step time")
    for axes in grid[:, 0]:
        axes.set_ylabel("speed-up over one worker")
    if caption:
        is_shaded = any(band.get_paths() for axes in grid.flat for band in axes.collections)
        add_caption(figure, [], f"{caption} · shaded: 95 % interval" if is_shaded else caption)
    return figure


def _draw_panel(axes: Axes, rows: pd.DataFrame, styles: Mapping[str, Any], *, has_intervals: bool) -> None:
    axes.axhline(1, color="0.2", linewidth=0.8, linestyle=":")
    ends = {}
    for label, line in rows.groupby("optimizer", sort=False):
        style, is_baseline = styles[str(label)], line["baseline"].all()
        speedup = line["speedup"].where(line["speedup"] > 0)
        width, order = (1.2, 2) if is_baseline else (2.6, 3)
        axes.plot(line["ratio"], speedup, linewidth=width, zorder=order, markersize=2.5 * width, **style)
        if has_intervals or not is_baseline:
            low, high = (line[f"speedup_{end}"].astype(float).clip(*axes.get_ylim()) for end in ("low", "high"))
            opacity = 0.07 if is_baseline else 0.2
            axes.fill_between(line["ratio"], low, high, color=style["color"], alpha=opacity, linewidth=0)
        ends[str(label)] = speedup.iloc[-1]
    _label_lines(axes, ends, styles)


def _label_lines(axes: Axes, ends: Mapping[str, float], styles: Mapping[str, Any]) -> None:
    """Write labels to the right of the axes, in the order of the lines' ends and as near to them as space allows."""
    low, high = np.log(axes.get_ylim())
    labels = sorted(ends, key=lambda label: np.nan_to_num(ends[label]))
    texts = [wrap(label, LETTERS) + ("" if ends[label] > 0 else ": missed") for label in labels]
    wanted = np.nan_to_num([(np.log(ends[label]) - low) / (high - low) for label in labels])
    heights = SPACING * np.array([text.count("\n") + 1 for text in texts])
    offsets = np.cumsum(heights) - heights / 2
    # Without the offsets, the heights only have to rise; the mean of both envelopes centres each crowded group.
    slack = wanted - offsets
    rising = (np.maximum.accumulate(slack) + np.minimum.accumulate(slack[::-1])[::-1]) / 2
    places = np.clip(rising, 0, max(0, 1 - heights.sum())) + offsets
    for label, text, place in zip(labels, texts, places, strict=True):
        axes.text(1.02, place, text, transform=axes.transAxes, color=styles[label]["color"], va="center", fontsize=8)

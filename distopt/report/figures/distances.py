"""The distance figure: how far the center moved in parameter space while a commit was computed."""

from collections.abc import Sequence
from itertools import compress
from typing import Any

import numpy as np
import pandas as pd
from matplotlib.axes import Axes

from distopt.analysis.comparison.grouping import Configuration
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import appearance
from distopt.report.figures.ranges import mark_stable
from distopt.report.figures.style import COLUMN, add_caption, add_legend, legend_height, list_entries, wide
from distopt.report.figures.ticks import label_logarithmic

POINTS = 1000  # of a curve, which may be over millions of commits


def distance_figure(configurations: Sequence[Configuration]) -> Figure | None:
    """Draw the cumulative share of commits over ‖θ̃_now − θ̃_pulled‖₂, commits of all seeds together.

    A curve starts at the share of commits with distance 0 (no other worker committed in between, as under a barrier).
    None if all distances are 0.
    """
    pooled = [pd.concat([run.commits["distance"] for run in c.runs]).to_numpy(float) for c in configurations]
    pooled = [np.sort(distances[np.isfinite(distances)]) for distances in pooled]
    if not any((distances > 0).any() for distances in pooled):
        return None
    labels = [c.label + _remark(distances) for c, distances in zip(configurations, pooled, strict=True)]
    figure = Figure(figsize=(wide(COLUMN), 2.5 + legend_height(labels, COLUMN)), layout="constrained")
    axes = figure.subplots()
    for distances, label, (_, shade, mark) in zip(pooled, labels, appearance(configurations), strict=True):
        look: dict[str, Any] = {"color": shade, "marker": mark, "markevery": 0.15, "label": label}
        moved = distances[distances > 0]
        if moved.size:
            shares = 1 - np.arange(moved.size)[::-1] / distances.size
            some = np.unique(np.linspace(0, moved.size - 1, POINTS).astype(int))
            axes.step(moved[some], shares[some], where="post", **look)
        else:
            axes.plot([], [], **look)
    stable = [distances for distances in compress(pooled, mark_stable(configurations)) if (distances > 0).any()]
    _scale(axes, stable or pooled)  # an unstable run may leave the figure
    axes.set(xlabel="distance ‖now − pulled‖₂", ylabel="fraction of commits", ylim=(0, 1.03))
    add_legend(figure, list_entries(axes))
    add_caption(figure, configurations)
    return figure


def _remark(distances: np.ndarray) -> str:
    """Return why a configuration has no curve, if it has none."""
    if (distances > 0).any():
        return ""
    return " (always\N{NO-BREAK SPACE}0)" if distances.size else " (no\N{NO-BREAK SPACE}commits)"


def _scale(axes: Axes, pooled: Sequence[np.ndarray]) -> None:
    """Set the x-axis, logarithmic from the 0.01 quantile on if distances differ by more than a factor of 30."""
    moved = np.concatenate([distances[distances > 0] for distances in pooled])
    low, high = np.quantile(moved, 0.01), moved.max()
    if high > 30 * low:
        axes.set_xscale("log")
        label_logarithmic(axes.xaxis)
        axes.set_xlim(low, high * 1.1)
    else:
        axes.set_xlim(0, high * 1.05)

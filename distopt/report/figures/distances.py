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
    A configuration that has only those is left out; None if all are.
    """
    pooled = [pd.concat([run.commits["distance"] for run in c.runs]).to_numpy(float) for c in configurations]
    pooled = [np.sort(distances[np.isfinite(distances)]) for distances in pooled]
    has_moved = [bool((distances > 0).any()) for distances in pooled]
    if not any(has_moved):
        return None
    shown = list(compress(configurations, has_moved))
    looks = compress(appearance(configurations), has_moved)
    pooled = list(compress(pooled, has_moved))
    height = 2.7 + legend_height([c.label for c in shown], COLUMN)
    figure = Figure(figsize=(wide(COLUMN), height), layout="constrained")
    axes = figure.subplots()
    for distances, (configuration, shade, mark) in zip(pooled, looks, strict=True):
        look: dict[str, Any] = {"color": shade, "marker": mark, "markevery": 0.15, "label": configuration.label}
        moved = distances[distances > 0]
        shares = 1 - np.arange(moved.size)[::-1] / distances.size
        some = np.unique(np.linspace(0, moved.size - 1, POINTS).astype(int))
        axes.step(moved[some], shares[some], where="post", **look)
    _scale(axes, list(compress(pooled, mark_stable(shown))) or pooled)  # an unstable run may leave the figure
    axes.set_xlabel("how far the global model moved while\na worker computed its result (L2 norm)")
    axes.set(ylabel="cumulative share of results", ylim=(0, 1.03))
    add_legend(figure, list_entries(axes))
    add_caption(figure, shown)
    return figure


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

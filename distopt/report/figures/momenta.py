"""The figure of implicit momentum over the number of workers."""

from collections.abc import Sequence

import numpy as np
import pandas as pd

from distopt.analysis.comparison.grouping import Configuration, Group
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import appearance
from distopt.report.figures.options import Color
from distopt.report.figures.style import COLUMN, add_caption, add_legend, fit_values, list_entries, wide
from distopt.report.figures.ticks import label_logarithmic


def momentum_figure(group: Group, rows: pd.DataFrame) -> Figure | None:
    """Draw measured implicit momentum with its interval over workers, and 1 − 1/n; None if it was not measured."""
    shown = rows["implicit_momentum"].notna().to_numpy()
    if not shown.any():
        return None
    chosen = [configuration for configuration, known in zip(group.configurations, shown, strict=True) if known]
    figure = Figure(figsize=(wide(COLUMN), 2.7), layout="constrained")
    axes = figure.subplots()
    counts = np.array([configuration.runs[0].config["workers"] for configuration in chosen])
    values = rows.loc[shown, ["implicit_momentum", "implicit_momentum_low", "implicit_momentum_high"]].to_numpy(float)
    for (members, label), (_, shade, mark) in zip(*_by_variant(chosen), strict=True):
        value, low, high = values[members].T
        bars = np.nan_to_num([value - low, high - value], nan=0.0)
        axes.errorbar(counts[members], value, bars, color=shade, marker=mark, capsize=2, linestyle="", label=label)
    grid = np.geomspace(1, 1.3 * counts.max(), 100)
    expected = 1 - 1 / grid
    axes.plot(grid, expected, ":", color="0.4", linewidth=0.9, label="1 − 1/n: exponential step times, window 1")
    axes.set(xlabel="workers n", ylabel="implicit momentum", xscale="log")
    label_logarithmic(axes.xaxis, sorted({1, *counts}))
    fit_values(axes, [*values[:, 0], *expected], values[:, 1:])
    add_legend(figure, list_entries(axes))
    add_caption(figure, chosen, "bars: 95 % intervals")
    return figure


def _by_variant(
    chosen: Sequence[Configuration],
) -> tuple[list[tuple[list[int], str]], list[tuple[Configuration, Color, str]]]:
    """Group configurations that differ only in their number of workers, with a label and a look for each group."""
    variants: dict[str, list[int]] = {}
    for i, configuration in enumerate(chosen):
        variants.setdefault(configuration.label.omit_settings(["workers"]), []).append(i)
    looks = appearance([chosen[members[0]] for members in variants.values()])
    return [(members, label) for label, members in variants.items()], list(looks)

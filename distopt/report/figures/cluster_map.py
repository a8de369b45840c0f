"""The map of a study: how far each optimizer is behind the best on each cluster."""

from collections.abc import Mapping, Sequence
from itertools import groupby
from textwrap import fill
from typing import Any

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.colors import LogNorm

from distopt.report.figures.literal import Figure
from distopt.report.figures.style import COLUMN, PAGE, wrap
from distopt.system.terminal import printable

DARKEST = 8  # slowdown with the darkest colour
LEGEND = (
    "bold: within 10 % of the best · >: a search missed the target\n"
    "λ: median tuned window · †: a search chose a special case · *: audit finding"
)


def map_figure(rows: pd.DataFrame, cost: str = "time") -> Figure | None:
    """Draw the table of `distopt.analysis.study.clusters.tabulate_tiers`; None without two optimizers."""
    rows = rows.assign(log=rows["slowdown"].astype(float).map(np.log))
    own = rows.groupby("optimizer").agg(family=("family", "first"), log=("log", "mean"))
    own = own.assign(best=own.groupby("family")["log"].transform("min")).sort_values(["best", "family", "log"])
    order, clusters = [*own.index], [*dict.fromkeys(rows["cluster"])]
    if len(order) < 2:
        return None
    figure = Figure(figsize=(min(PAGE, COLUMN + 0.9 * len(clusters)), 1.6 + 0.22 * len(order)), layout="constrained")
    axes = figure.subplots()
    values = rows.pivot(index="optimizer", columns="cluster", values="slowdown").reindex(index=order, columns=clusters)
    axes.imshow(values, cmap="YlOrRd", norm=LogNorm(1, DARKEST), aspect="auto")
    for row in rows.to_dict("records"):
        _write(axes, clusters.index(row["cluster"]), order.index(row["optimizer"]), row)
    axes.set_xticks(range(len(clusters)), [*map(_heading, rows.drop_duplicates("cluster").to_dict("records"))])
    axes.set_yticks(range(len(order)), [wrap(name, 200) for name in order])
    _name_families(axes, [*own["family"]])
    axes.set_title(f"{cost} to target relative to the cluster's best")
    axes.tick_params(length=0)
    axes.grid(False)
    figure.supxlabel(LEGEND, fontsize=7, color="0.35")
    return figure


def _heading(row: Mapping[Any, Any]) -> str:
    """Return the label of a cluster's column."""
    name = [fill(printable(part), 14) for part in row["cluster"].rsplit(", ", 1)]
    pooled = f"{row['workloads']} workload{'s' * (row['workloads'] != 1)}"
    return "\n".join([*name, f"round: {row['round_steps']:.1f} steps", pooled, *["screening"] * (row["searches"] == 1)])


def _write(axes: Axes, x: int, y: int, row: Mapping[Any, Any]) -> None:
    """Write a cell's slowdown, and beside it the window."""
    words = f"{'> ' * (row['reached_share'] < 1)}{row['slowdown']:.1f}" if np.isfinite(row["slowdown"]) else "missed"
    words += "†" * bool(row["special_case"])
    color = "white" if row["slowdown"] > DARKEST / 2 else "black"
    weight = "bold" if row["tier"] == 1 else "normal"
    axes.text(x - 0.42, y, words + "*" * bool(row["findings"]), va="center", color=color, weight=weight)
    if np.isfinite(row["window"]):
        axes.text(x + 0.42, y, f"λ {row['window']:.0f}", ha="right", va="center", color=color, fontsize=7)


def _name_families(axes: Axes, families: Sequence[str]) -> None:
    """Separate the groups of rows, and name them on the right."""
    first = 0
    for name, members in groupby(families):
        count = len([*members])
        axes.text(1.02, first + (count - 1) / 2, name, va="center", transform=axes.get_yaxis_transform(), color="0.35")
        if first:
            axes.axhline(first - 0.5, color="white", linewidth=2)
        first += count

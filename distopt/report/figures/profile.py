"""The figure of performance profiles over workloads."""

from collections.abc import Sequence

import numpy as np

from distopt.analysis.comparison.grid import Profiles
from distopt.analysis.comparison.grouping import Configuration
from distopt.analysis.labels import find_label
from distopt.metrics.profiles import MAX_RATIO, profile
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import choose_looks
from distopt.report.figures.options import knowing
from distopt.report.figures.style import (
    COLUMN,
    add_caption,
    add_legend,
    list_entries,
    wide,
)
from distopt.report.figures.ticks import label_logarithmic
from distopt.schema.costs import COSTS, TIME, Axis

LINES = 8


def profile_figure(found: Profiles, configurations: Sequence[Configuration], cost: Axis = TIME) -> Figure | None:
    """Draw for each optimizer the share of workloads on which it needs at most q times the time of the fastest.

    Of more than eight only those with the best scores have colours and names. None with fewer than two workloads.
    """
    if len(found.costs) < 2:
        return None
    figure = Figure(figsize=(wide(COLUMN), 2.9), layout="constrained")
    axes = figure.subplots()
    within = np.geomspace(1, MAX_RATIO, 400)
    shares = profile(found.ratios, within)
    scores = found.table()["score"].to_numpy(float)
    named = sorted(np.argsort(-scores, kind="stable")[:LINES].tolist())
    looks = dict(zip(named, choose_looks([found.optimizers[i] for i in named]), strict=True))
    labels = [
        find_label(name).add_remark(f" ({score:.2f})") for name, score in zip(found.optimizers, scores, strict=True)
    ]
    for i, label in enumerate(labels):
        if i not in named:
            axes.step(within, shares[:, i], where="post", color="0.85", linewidth=0.8, zorder=1)
            continue
        axes.step(
            within,
            shares[:, i],
            where="post",
            color=looks[i].color,
            marker=looks[i].marker,
            markevery=(i * 9 % 80, 80),
            label=label,
        )
    axes.set_xscale("log", base=2)
    label_logarithmic(axes.xaxis, [1, 1.5, 2, 3, 4])
    axes.set(
        xlabel=f"{COSTS[cost].noun} to the target, over the best method's",
        ylabel="share of workloads within that ratio",
        ylim=(-0.03, 1.03),
    )
    with knowing(labels):
        add_legend(figure, list_entries(axes))
    add_caption(figure, configurations, f"{len(found.costs)} workloads; higher is better; in brackets: mean height")
    return figure

"""The figures of claims.md; each shows the runs that are made so far."""

from pathlib import Path
from typing import Any

import matplotlib
import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.ticker import NullFormatter, PercentFormatter, ScalarFormatter

from distopt.report.figures.style import PAGE, STYLE, color, marker
from scripts.thesis import fit, published
from scripts.thesis.store import Store
from scripts.thesis.studies import SPIKE
from scripts.thesis.summaries import BLOCK, as_curve

NAMES = {"agn": "AGN", "aeasgd": "AEASGD", "adag": "ADAG", "downpour": "Downpour", "dynsgd": "DynSGD"}
DPI = 150


def draw(store: Store, cells: pd.DataFrame, folder: Path) -> None:
    """Write the figures as PNG."""
    folder.mkdir(parents=True, exist_ok=True)
    with matplotlib.rc_context(STYLE):
        for name, figure in (("accuracy", _accuracy(cells)), ("cluster", _cluster()), ("divergence", _short(store))):
            figure.savefig(folder / f"{name}.png", dpi=DPI)


def _panels(columns: int, height: float) -> tuple[Figure, list[Axes]]:
    figure = Figure(figsize=(PAGE, height), layout="constrained")
    return figure, list(np.atleast_1d(figure.subplots(1, columns)))


def _accuracy(cells: pd.DataFrame) -> Figure:
    figure, (ax,) = _panels(1, 2.7)
    for shift, name in ((-0.22, "agn"), (0.0, "aeasgd"), (0.22, "adag")):
        x, ours = np.arange(len(cells)) + shift, 1 - cells[f"{name}_validation"]
        look: dict[str, Any] = {"color": color(name), "marker": marker(name), "ls": "", "ms": 5}
        if (theirs := cells.get(f"published_{name}_val_acc")) is not None:
            ax.vlines(x, 1 - theirs, ours, color=color(name), lw=0.8)
            ax.plot(x, 1 - theirs, mfc="white", **look)
        ax.plot(x, ours, label=NAMES[name], **look)
    kinds = [
        Line2D([], [], color="0.3", marker="o", mfc=fill, ls="", label=label)
        for label, fill in (("published", "white"), ("measured", "0.3"))
    ]
    ax.legend(handles=[*ax.get_legend_handles_labels()[0], *kinds], ncols=2, loc="upper left")
    ax.set_xticks(range(len(cells)), [f"{workers}, {window}" for workers, window in cells.index])
    ax.set(xlabel="workers, window", ylabel="validation error after 40 epochs", yscale="log")
    ax.set_yticks([0.01, 0.015, 0.02, 0.03, 0.05, 0.1, 0.2])
    ax.yaxis.set_major_formatter(PercentFormatter(1, decimals=1))
    ax.yaxis.set_minor_formatter(NullFormatter())
    ax.grid(False, axis="x")
    return figure


def _cluster() -> Figure:
    figure, (left, right) = _panels(2, 2.7)
    model = fit.cluster()
    ends = np.array([230.0, 1350.0])
    left.fill_between(ends, 0.95 * ends, 1.05 * ends, color="0.85", lw=0, label="within 5 %")
    for name, part in fit.times(model).groupby("optimizer", sort=False):
        look: dict[str, Any] = {
            "color": color(str(name)),
            "marker": marker(str(name)),
            "ls": "",
            "alpha": 0.75,
            "mew": 0,
        }
        left.plot(part.published_s, part.predicted_s, label=NAMES[str(name)], **look)
    left.set(xscale="log", yscale="log", xlabel="published training time (s)", ylabel="simulated (s)")
    for axis in (left.xaxis, left.yaxis):
        axis.set_major_formatter(ScalarFormatter())
        axis.set_minor_formatter(NullFormatter())
        axis.set_ticks([250, 500, 1000])
    left.legend(loc="upper left")
    shares = fit.histogram(model)
    right.plot(np.arange(len(shares)) + 0.5, shares.cumsum(), color="0.2", label="simulated")
    right.plot(published.QUANTILES, published.LEVELS, "o", color="0.2", mfc="white", label="published, read by eye")
    right.set(xlim=(0, 45), xlabel="staleness (20 workers, window 15)", ylabel="cumulative share of commits")
    right.legend(loc="lower right")
    return figure


def _short(store: Store) -> Figure:
    figure, (left, right) = _panels(2, 2.7)
    for name, workers, style in (("downpour", 10, "-"), ("downpour", 20, ":"), ("dynsgd", 20, "-")):
        for run in store.pick(name, workers=workers):
            label = f"{NAMES[name]}, {workers} workers" if run["seed"] == 0 else None
            left.plot(*as_curve(run["workers_curve"]), style, color=color(name), lw=0.8, label=label)
    left.set(xlabel="time (s)", ylabel="workers' training accuracy", title="window 1, a line per seed", ylim=(0, 1))
    for window, style in zip(SPIKE, ("-", "--", ":"), strict=True):
        for run in store.pick("spike", window=window):
            name, updates = run["optimizer"], BLOCK * (np.arange(len(run["early_loss"])) + 0.5)
            right.plot(updates, run["early_loss"], style, color=color(name), label=f"{NAMES[name]}, window {window}")
    right.set(xlabel="update", ylabel="workers' training loss", title="30 workers", ylim=(0, None))
    for ax in (left, right):
        if ax.lines:
            ax.legend()
    return figure

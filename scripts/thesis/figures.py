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
from scripts.thesis import fit, published, table
from scripts.thesis.studies import CROWDED, GAMMAS, SCALING, SPIKE, WORST
from scripts.thesis.summaries import BLOCK, as_curve
from scripts.tools.store import Store

NAMES = {"agn": "AGN", "aeasgd": "AEASGD", "adag": "ADAG", "downpour": "Downpour", "dynsgd": "DynSGD"}
DASHES = dict(zip((None, *GAMMAS), ("-", "-", "--", ":"), strict=True))  # by γ
DPI = 150


def draw(store: Store, cells: pd.DataFrame, folder: Path) -> None:
    """Write the figures as PNG."""
    folder.mkdir(parents=True, exist_ok=True)
    with matplotlib.rc_context(STYLE):
        made = {"accuracy": _accuracy(cells), "cluster": _cluster(), "divergence": _short(store)}
        for name, figure in (made | {"curves": _curves(store), "scaling": _scaling(store)}).items():
            figure.savefig(folder / f"{name}.png", dpi=DPI)


def _panels(columns: int, height: float) -> tuple[Figure, list[Axes]]:
    figure = Figure(figsize=(PAGE, height), layout="constrained")
    return figure, list(np.atleast_1d(figure.subplots(1, columns)))


def _accuracy(cells: pd.DataFrame) -> Figure:
    figure, (ax,) = _panels(1, 2.7)
    for shift, name in ((-0.12, "agn"), (0.12, "aeasgd")):
        x, ours = np.arange(len(cells)) + shift, 1 - cells[f"{name}_validation"]
        look: dict[str, Any] = {"color": color(name), "marker": marker(name), "ls": "", "ms": 5}
        theirs = cells[f"published_{name}_val_acc"]
        ax.vlines(x, 1 - theirs, ours, color=color(name), lw=0.8)
        ax.plot(x, 1 - theirs, mfc="white", **look)
        ax.plot(x, ours, label=NAMES[name], **look)
    control = 1 - cells["immediate_validation"]
    ax.plot(np.arange(len(cells)) - 0.3, control, "x", color="0.5", ms=4, label="AGN, immediate pull")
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
    right.plot(published.QUANTILES, published.LEVELS, "o", color="0.2", mfc="white", label="published, from figure 4.2")
    right.set(xlim=(0, 45), xlabel="updates between a worker's commits", ylabel="cumulative share of commits")
    right.legend(loc="lower right")
    return figure


def _short(store: Store) -> Figure:
    figure, (left, right) = _panels(2, 2.7)
    for name, workers, style in (("downpour", 10, "-"), ("downpour", 20, ":"), ("dynsgd", 20, "-")):
        for run in store.pick(name, workers=workers):
            label = f"{NAMES[name]}, {workers} workers" if run["seed"] == 0 else None
            left.plot(*as_curve(run["workers_curve"]), style, color=color(name), lw=0.8, label=label)
    left.set(xlabel="time (s)", ylabel="workers' training accuracy", title="window 1, a line per seed", ylim=(0, 1))
    for run in store.pick("spike"):
        updates = BLOCK * (np.arange(len(run["early_loss"])) + 0.5)
        right.plot(updates, run["early_loss"], **_line(run["optimizer"], run.get("gamma")))
    right.set(
        xlabel="update", ylabel="workers' training loss", title=f"{SPIKE[0]} workers, window {SPIKE[1]}", ylim=(0, None)
    )
    for ax in (left, right):
        if ax.lines:
            ax.legend()
    return figure


def _line(name: str, gamma: float | None) -> dict[str, Any]:
    return {"color": color(name), "ls": DASHES[gamma], "label": NAMES[name] + (f", γ = {gamma:.0e}" if gamma else "")}


def _error_axis(ax: Axes, label: str, ticks: list[float]) -> None:
    ax.set(yscale="log", ylabel=label, ylim=(ticks[0], ticks[-1]))
    ax.set_yticks(ticks, [f"{100 * tick:g}%" for tick in ticks])
    ax.yaxis.set_minor_formatter(NullFormatter())


def _curves(store: Store) -> Figure:
    figure, axes = _panels(len(CROWDED), 2.9)
    for ax, (workers, window) in zip(axes, CROWDED, strict=True):
        control = store.pick("immediate", workers=workers, window=window)
        for run in control + table.seeds(store, (workers, window)):
            x, y = as_curve(run["workers_curve"])
            shade, label = ("0.7", "immediate pull") if run in control else (color("agn"), "queued pull, per seed")
            ax.plot(x, 1 - y, color=shade, lw=0.7, label=None if run["seed"] else label)
        theirs = published.curve(workers, window)
        ax.plot(theirs.time_s, 1 - theirs.accuracy, "k.", ms=2.5, label="published, where below 10%")
        ax.set(xlabel="time (s)", title=f"{workers} workers, window {window}")
        _error_axis(ax, "AGN workers' training error" if ax is axes[0] else "", [0.001, 0.01, 0.1, 1])
    figure.legend(*axes[0].get_legend_handles_labels(), loc="outside lower center", ncols=3)
    return figure


def _scaling(store: Store) -> Figure:
    figure, axes = _panels(2, 3.3)
    methods = [*((name, None) for name in NAMES if name != "adag"), *(("adag", gamma) for gamma in GAMMAS)]
    for name, gamma in methods:
        runs = table.scaling(store, name, gamma)
        for ax, values in zip(axes, ([run["validation"] for run in runs], [*map(table.trough, runs)]), strict=True):
            ax.plot([run["workers"] for run in runs], 1 - np.array(values), marker=marker(name), **_line(name, gamma))
    for ax, title in zip(axes, ("at the end", "worst in the second half"), strict=True):
        ax.set(xscale="log", xlabel="workers", title=title)
        ax.set_xticks(SCALING, [*map(str, SCALING)])
        ax.set_xticks([], minor=True)
        _error_axis(ax, "validation error", [0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1])
    figure.suptitle(f"A narrower network than the thesis's (784-128-256-128-10), window {WORST[1]}, one seed")
    figure.legend(*axes[0].get_legend_handles_labels(), loc="outside lower center", ncols=4, handlelength=4)
    return figure

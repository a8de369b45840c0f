"""The crossover chart of `distopt advise`: time to the target against bandwidth, a line per method."""

from collections.abc import Sequence
from typing import Any

import numpy as np
from matplotlib.axes import Axes
from matplotlib.ticker import EngFormatter

from distopt.advice.result import MEASURED, Advice
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import choose_looks
from distopt.report.figures.style import add_caption, add_legend, log_values, row_of
from distopt.report.figures.ticks import label_logarithmic

TIME = "time_to_target_s"
bits = EngFormatter(unit="bit/s")


def looks(labels: Sequence[str]) -> dict[str, dict[str, Any]]:
    """Return colour and marker by label."""
    chosen = choose_looks(labels)
    return {label: {"color": look.color, "marker": look.marker} for label, look in zip(labels, chosen, strict=True)}


def crossover_figure(advice: Advice, alone_s: float) -> Figure:
    """Draw re-timed lines at the user's latency, and the final runs at the user's bandwidth, or else at the right end.

    `alone_s`, the time of one worker, gives the right axis its unit if it is finite.
    """
    grid, own, goal = advice.networks, advice.network, advice.record.goal.words
    measured = advice.rows[advice.rows["basis"] == MEASURED]
    caption = f"{advice.workers} workers · {advice.step_s:.3g} s per step"
    caption += f" · a proxy for {advice.proxy_for:,.0f} parameters" if advice.proxy_for else ""
    figure, (axes,) = row_of(1, 6.0, 3.6)
    grid, entries = grid[grid["latency_s"] == own[1]], []
    here = 8 * min(own[0], 3 * grid["bytes_per_s"].max())
    for label, look in looks(sorted({*grid["optimizer"], *measured["optimizer"]})).items():
        line, runs = grid[grid["optimizer"] == label], measured[measured["optimizer"] == label]
        dashes = "-" if (line["accuracy"] == "exact").all() else "--"
        entries += axes.plot(8 * line["bytes_per_s"], line[TIME], linestyle=dashes, label=label, markersize=2.5, **look)
        axes.plot([here] * len(runs), runs[TIME], markersize=7, markeredgecolor="black", zorder=3, **look)
    axes.axvline(here, color="0.2", linewidth=0.8, linestyle=":")
    mark = "your cluster" + ", no limit" * bool(np.isinf(own[0]))
    axes.annotate(mark, (here, 1.01), xycoords=axes.get_xaxis_transform(), ha="center", fontsize=7)
    axes.set(xscale="log", xlabel=f"bandwidth of a link, at a latency of {1000 * own[1]:g} ms", ylabel=f"{goal} (s)")
    label_logarithmic(axes.xaxis)
    axes.xaxis.set_major_formatter(EngFormatter(unit="bit/s"))
    log_values(axes)
    if np.isfinite(alone_s):
        entries.append(axes.axhline(alone_s, color="0.2", linewidth=1.0, linestyle="-.", label="one worker"))
        _add_speedup_axis(axes, alone_s)
    add_legend(figure, entries)
    add_caption(figure, [], f"{caption} · lines: re-timed, dashed if approximate · large markers: measured")
    return figure


def _add_speedup_axis(axes: Axes, alone_s: float) -> None:
    def invert(values: Any) -> Any:
        return alone_s / np.maximum(values, np.finfo(np.float32).tiny)

    right = axes.secondary_yaxis("right", functions=(invert, invert))
    right.set_ylabel("speed-up over one worker")
    label_logarithmic(right.yaxis)

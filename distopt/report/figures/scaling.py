"""The scaling figure: time to the target and speed-up over the number of workers."""

from itertools import pairwise

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.ticker import FixedLocator, FuncFormatter, NullLocator

from distopt.analysis.comparison.grid import fastest, located, tabulate
from distopt.analysis.comparison.grouping import Group
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import choose_looks
from distopt.report.figures.style import (
    PAGE,
    add_caption,
    add_legend,
    draw_times,
    list_entries,
    log_values,
    make_room_for_crosses,
    name_axis,
    row_of,
    scale_times,
)
from distopt.report.figures.ticks import FEWEST

LEAST = 3  # fewest numbers of workers for a curve


def scaling_figure(group: Group, rows: pd.DataFrame) -> Figure | None:
    """Draw median time to target with its interval, and speed-up, over workers, both on logarithmic scales.

    Each number of workers shows a contender's fastest configuration. The speed-up is over its own time at the fewest
    workers with which it reached the target, and starts on the dotted line of linear speed-up. Crosses at the top of
    the left panel are numbers of workers at which the median run does not reach the target. None if no contender ran
    with three numbers of workers.
    """
    curves = scaling(group, rows)
    if not curves:
        return None
    figure, (left, right) = row_of(2, PAGE, 2.9)
    counts = sorted({n for curve in curves.values() for n in curve["workers"]})
    looks = choose_looks(list(curves))
    crossed = 0  # lines that have crosses
    for (contender, curve), (shade, mark, _) in zip(curves.items(), looks, strict=True):
        draw_times(left, curve, "workers", crossed, contender, color=shade, marker=mark)
        crossed += int(np.isinf(curve["time"]).any())
        known = curve[np.isfinite(curve["time"])]
        right.plot(known["workers"], known["speedup"], color=shade, marker=mark)
    ideal = [counts[0], counts[-1]]
    right.plot(ideal, np.array(ideal) / counts[0], ":", color="0.4", linewidth=0.9, label="linear")
    log_values(right)
    scale_times(left, pd.concat(curves.values()))
    make_room_for_crosses(left, crossed, at_top=True)
    target = f"{rows['metric'].iloc[0]} {rows['target'].iloc[0]:.15g}"
    left.set(ylabel="time to hold the target (s)", title=f"target: {target}")
    right.set(ylabel=f"speed-up over {counts[0]:g} workers\n(time to hold)")
    for axes in (left, right):
        worker_axis(axes, counts)
    add_legend(figure, [entry for axes in (left, right) for entry in list_entries(axes)])
    points = pd.concat(curves.values())
    notes = ["bars: 95 % intervals"] if points["low"].notna().any() else []
    if np.isinf(points["time"]).any():
        notes.append("×: not held by the median run")
    add_caption(figure, group.configurations, " · ".join(notes))
    return figure


def scaling(group: Group, rows: pd.DataFrame) -> dict[str, pd.DataFrame]:
    """Return `workers`, `time` with `low` and `high`, and `speedup` of each contender with `LEAST` worker counts."""
    best = fastest(located(group, rows), ["contender", "workers"])
    curves = {each.contender: best[best["contender"] == each.contender] for each in group.configurations}
    found = {name: curve for name, curve in curves.items() if len(curve) >= LEAST}
    least = min((curve["workers"].min() for curve in found.values()), default=1)
    return {name: curve.assign(speedup=_speedup(curve, least)) for name, curve in found.items()}


def _speedup(curve: pd.DataFrame, least: float) -> "pd.Series[float]":
    """Return the speed-up over `least` workers, linear up to the first number of workers that reaches the target."""
    reached = curve[np.isfinite(curve["time"])]
    first = reached.iloc[0] if len(reached) else curve.iloc[0]
    return first["workers"] / least * first["time"] / curve["time"]


def worker_axis(axes: Axes, counts: list[float]) -> None:
    """Put ticks at the numbers of workers, as far as their labels do not touch; logarithmically if there are three."""
    apart = [counts[0], *(b for a, b in pairwise(counts) if b / a >= (counts[-1] / counts[0]) ** 0.06)]
    axes.set_xscale("log" if len(apart) >= FEWEST else "linear")
    axes.xaxis.set_major_locator(FixedLocator(apart))
    axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: tabulate([value])[0]))
    axes.xaxis.set_minor_locator(NullLocator())
    axes.set_xlabel(name_axis("workers", "workers"))

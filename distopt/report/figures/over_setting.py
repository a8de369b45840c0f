"""The figure of any result over any setting: a point per configuration, joined into lines."""

from collections.abc import Sequence
from textwrap import fill
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.lines import Line2D
from matplotlib.ticker import EngFormatter, FuncFormatter

from distopt.analysis.comparison.grid import sort_best_first
from distopt.analysis.comparison.grouping import Configuration
from distopt.analysis.comparison.rows import FINAL_ORDER, HELD, TIME_ORDER
from distopt.errors import ResultsError
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import choose_looks
from distopt.report.figures.options import Look, current
from distopt.report.figures.ranges import UNLIMITED, Limits, find_row_limits
from distopt.report.figures.style import (
    COLUMN,
    PAGE,
    PANEL,
    add_caption,
    add_legend,
    apply_y_options,
    fit_values,
    legend_height,
    make_room_for_crosses,
    name_axis,
    place_crosses,
    scale_times,
    wide,
    wrap,
    wrap_heading,
)
from distopt.report.figures.ticks import label_logarithmic
from distopt.schema.costs import COSTS

TIME = "time_to_target_s"
TICK_LETTERS = 44  # that fit side by side below a panel
TICK_GAP = 0.12  # of an axis: the least distance between the labels of two values


class Result(NamedTuple):
    """What the vertical axis shows."""

    label: str
    better: str | None = None  # higher or lower, if either is
    is_time: bool = False  # to a target, which is infinite for a miss
    limits: Limits = UNLIMITED  # of the axis; a value beyond them is a cross at its edge


class Panel(NamedTuple):
    """The points over one setting.

    `points` has the columns `line` (its label), `rival` (see `choose_looks`), `x`, and `value` with the ends `low` and
    `high` of its interval. `x` holds numbers or words. A point without `x` is a baseline, drawn across the panel.
    """

    points: pd.DataFrame
    x_label: str
    title: str = ""


def read_result(
    rows: pd.DataFrame, column: str, configurations: Sequence[Configuration]
) -> tuple[Result, pd.DataFrame]:
    """Return a column of a comparison's rows as a result, and as the `value`, `low`, `high` and `order` of points."""
    names = {column: "value", f"{column}_low": "low", f"{column}_high": "high"}
    values = rows.reindex(columns=list(names)).rename(columns=names).astype(float).reset_index(drop=True)
    values["order"] = rows[TIME_ORDER if column in (TIME, HELD) else FINAL_ORDER].to_numpy()
    metric, better = rows["metric"].iloc[0], rows["better"].iloc[0]
    if cost := next((kind for kind in COSTS.values() if kind.column == column != HELD), None):
        label = name_axis(f"{cost.noun} to hold {metric} {rows['target'].iloc[0]:.15g}", column)
        return Result(label, "lower", is_time=True), values.assign(order=values["value"])
    if column in (TIME, HELD):
        if f"{TIME}_bound" in rows:  # a tuning's miss has its lower bound as the time
            values.loc[rows[f"{TIME}_bound"].notna().to_numpy(), "value"] = np.inf
        action = "time to hold" if column == HELD else "time to"
        label = f"{action} {metric} {rows['target'].iloc[0]:.3g}\N{NO-BREAK SPACE}(s)"
        return Result(name_axis(label, column), "lower", is_time=True), values
    if column in ("final", "best"):
        label = name_axis(f"{column} {metric}", column, metric.partition(" ")[2])
        return Result(label, better, limits=find_row_limits(configurations, rows)), values
    return Result(name_axis(column, column)), values


def select_best(points: pd.DataFrame) -> pd.DataFrame:
    """Return the best point of each line at each x, in their given order."""
    return sort_best_first(points, "order").drop_duplicates(["line", "x"]).sort_index()


def draw_over_setting(
    panels: Sequence[Panel], result: Result, configurations: Sequence[Configuration], notes: Sequence[str] = ()
) -> Figure | None:
    """Draw panels with their caption, and without the outliers of the result; see `draw_panels`."""
    if not current().ylim:
        panels = [_hide_outliers(panel, result.limits) for panel in panels]
    if figure := draw_panels(panels, result):
        marks = explain_marks(pd.concat([panel.points for panel in panels]), result)
        add_caption(figure, configurations, " · ".join([*marks, *notes]))
    return figure


def draw_panels(panels: Sequence[Panel], result: Result) -> Figure | None:
    """Draw panels that share their vertical axis; None if no point has a value or missed its target."""
    points = pd.concat([panel.points for panel in panels])
    if points["value"].isna().all():
        return None
    lines = points[points["x"].notna() | np.isfinite(points["value"])].drop_duplicates("line")
    rivals = lines["line"].where(lines["line"].isin(list(current().palette)), lines["rival"])
    looks = dict(zip(lines["line"], choose_looks(rivals.tolist()), strict=True))
    figure, grid = _lay_out(len(panels), list(looks))
    crossed = list(points.loc[points["x"].notna() & ~np.isfinite(points["value"]), "line"].unique())
    for axes, panel in zip(grid.flat, panels, strict=False):
        draw_points(axes, panel, looks, result, crossed)
    if result.is_time:
        scale_times(grid[0, 0], points.rename(columns={"value": "time"}))
    else:
        fit_values(grid[0, 0], points["value"], points[["low", "high"]], log_if_steep=result.better == "lower")
    apply_y_options(grid[0, 0], points["value"].to_numpy(float), result.label)
    make_room_for_crosses(grid[0, 0], len(crossed), at_top=result.better != "higher")
    for axes in grid[:, 0]:
        axes.set_ylabel(fill(result.label, 36))
    placed = set(points.dropna(subset="x")["line"])
    entries = [
        Line2D([], [], label=line, **(look if line in placed else look._replace(marker=""))._asdict())
        for line, look in looks.items()
    ]
    add_legend(figure, entries)
    return figure


def _hide_outliers(panel: Panel, limits: Limits) -> Panel:
    points = panel.points.copy()
    points.loc[~points["value"].between(*limits), ["value", "low", "high"]] = np.nan
    return panel._replace(points=points)


def _lay_out(count: int, labels: Sequence[str]) -> tuple[Figure, Any]:
    """Return a figure, and its grid of `count` panels in as many rows as its width requires."""
    width = wide(COLUMN if count == 1 else PAGE)
    rows = -(-count // max(1, int(width / PANEL - 0.1)))
    height = 0.3 + 2.0 * rows + 0.5 * current().caption + legend_height(labels, width)
    figure = Figure(figsize=(width, height), layout="constrained")
    grid = figure.subplots(rows, -(-count // rows), squeeze=False, sharey=True)
    for unused in grid.ravel()[count:]:
        unused.remove()
    return figure, grid


def draw_points(axes: Axes, panel: Panel, looks: dict[str, Look], result: Result, crossed: Sequence[str] = ()) -> None:
    """Draw the lines of a panel; each of the `crossed` ones has its crosses at another height."""
    points = panel.points.dropna(subset="x")
    is_numeric = pd.api.types.is_numeric_dtype(points["x"])
    words = [] if is_numeric else list(dict.fromkeys(points["x"]))
    for i, (line, look) in enumerate(looks.items()):
        of_line = points[points["line"] == line]
        place = crossed.index(line) if line in crossed else 0
        if is_numeric:
            _draw_line(axes, of_line.sort_values("x"), line, look, result, place)
        else:  # words have no order, so their points stand side by side and are not joined
            shift = 0.5 * ((i + 0.5) / len(looks) - 0.5)
            placed = of_line.assign(x=[words.index(word) + shift for word in of_line["x"]])
            _draw_line(axes, placed, line, look._replace(linestyle=""), result, place)
    for baseline in panel.points[panel.points["x"].isna()].to_dict("records"):
        if np.isfinite(baseline["value"]):
            _draw_baseline(axes, baseline, looks[baseline["line"]])
    if is_numeric:
        _format_numbers(axes, np.unique(points["x"].to_numpy(float)), panel.x_label)
    else:
        spell = wrap if panel.x_label == "optimizer" else wrap_heading
        room = TICK_LETTERS // max(1, len(words))
        slanted = any(len(part) > room for word in words for part in spell(word).split())
        labels = [spell(word, 24 if slanted else room) for word in words]
        axes.set_xticks(range(len(words)), labels, rotation=30 if slanted else 0, ha="right" if slanted else "center")
        axes.set_xlim(-0.5, len(words) - 0.5)
        axes.grid(visible=False, axis="x")
    axes.set_xlabel(wrap_heading(panel.x_label))
    axes.set_title(wrap_heading(panel.title), loc="left")


def _draw_line(axes: Axes, points: pd.DataFrame, label: str, look: Look, result: Result, place: int) -> None:
    """Draw points with their intervals. Those without a finite value are crosses at the bad end of the axis."""
    if points.empty:
        return
    is_finite = np.isfinite(points["value"])
    values = points["value"].where(is_finite)
    largest = values.abs().max() if is_finite.any() else 0.0
    bars = np.abs(points[["low", "high"]].to_numpy(float).T - values.to_numpy())
    bars = np.nan_to_num(bars, nan=0.0, posinf=1e6 * largest)
    axes.errorbar(points["x"], values, bars, capsize=2, elinewidth=0.8, label=label, **look._asdict())
    if not is_finite.all():
        inset = place_crosses(place)
        heights = np.full((~is_finite).sum(), inset if result.better == "higher" else 1 - inset)
        axes.plot(points["x"][~is_finite], heights, "x", color=look.color, transform=axes.get_xaxis_transform())


def _draw_baseline(axes: Axes, point: dict[Any, Any], look: Look) -> None:
    axes.axhline(point["value"], color=look.color, linestyle=look.linestyle, linewidth=1, label=point["line"])
    if np.isfinite([point["low"], point["high"]]).all():
        axes.axhspan(point["low"], point["high"], color=look.color, alpha=0.12, linewidth=0)


def _format_numbers(axes: Axes, values: Any, name: str) -> None:
    """Put ticks at the values of a setting, on the scale that spaces them more evenly unless the user chose one."""
    if not values.size:
        return
    scale = current().xscale or ("log" if values[0] > 0 and _suits_log_scale(values) else "linear")
    if scale == "log" and values[0] <= 0:
        raise ResultsError(f"--xscale log: {name} has the value {values[0]:g}; leave the option out")
    axes.set_xscale(scale)
    places = np.log(values) if scale == "log" else values
    ticks = [0]
    for i in range(1, len(values)):
        if places[i] - places[ticks[-1]] >= TICK_GAP * np.ptp(places):
            ticks.append(i)
    if scale == "log":
        label_logarithmic(axes.xaxis, values[ticks].tolist())
    else:
        axes.set_xticks(values[ticks])
    if values[-1] >= 1e4:
        axes.xaxis.set_major_formatter(EngFormatter(sep=""))
    else:
        axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:.4g}"))
    if len(values) > 1:  # crosses do not extend the axis
        ends = places[[0, -1]] + 0.06 * np.ptp(places) * np.array([-1, 1])
        axes.set_xlim(*(np.exp(ends) if scale == "log" else ends))


def _suits_log_scale(values: Any) -> bool:
    if len(values) < 3:
        return False
    linear, logarithmic = (np.diff(places).max() / np.ptp(places) for places in (values, np.log(values)))
    return bool(values[-1] >= 4 * values[0] and logarithmic < linear)


def explain_marks(points: pd.DataFrame, result: Result) -> list[str]:
    """Return the notes of a caption on bars, crosses and absent lines."""
    notes = []
    if points["low"].notna().any():
        notes.append("bars: 95 % intervals")
    missing = points[~np.isfinite(points["value"])]
    problem = "missed the target" if result.is_time else "no value, diverged, or unstable beyond the axis"
    if missing["x"].notna().any():
        notes.append(f"×: {problem}")
    notes += [f"{wrap(line, 200)}: {problem}" for line in missing[missing["x"].isna()]["line"]]
    return notes

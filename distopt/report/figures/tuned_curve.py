"""The figures of a tuning over its keys: each method's result, its speed-up, and its final value against its cost."""

from collections.abc import Sequence
from statistics import fmean

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.patches import Rectangle
from matplotlib.ticker import MaxNLocator

from distopt.analysis.comparison.grouping import Configuration, Group
from distopt.analysis.goal import Goal
from distopt.analysis.labels import Label, is_numeric
from distopt.analysis.standings import Place
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.result import TuningResult
from distopt.analysis.tuning.shared_runs import average_sent
from distopt.metrics.statistics import UNKNOWN, Interval
from distopt.report.answer.wording import name_count
from distopt.report.decimals import format_costs
from distopt.report.figures.heatmap import draw_maps
from distopt.report.figures.literal import Figure
from distopt.report.figures.options import current
from distopt.report.figures.over_setting import Panel, Result, draw_panels, explain_marks
from distopt.report.figures.progress import format_cost_ticks, x_label
from distopt.report.figures.style import name_axis, steep
from distopt.report.figures.ticks import label_logarithmic
from distopt.report.figures.tuned_words import add_tuning_caption, describe_bars, name_goal, name_key, name_value
from distopt.schema.costs import COSTS, TIME, Axis

COLUMNS = ["line", "x", "value", "low", "high"]


def draw_curve(tuning: TuningResult, configurations: Sequence[Configuration], row: Label) -> Figure | None:
    """Draw each method's tuned result over the only key. One that is the same at all values is a horizontal line."""
    (key,), goal = tuning.keys, tuning.goal
    points = _tabulate_results(tuning, key)
    result = Result(name_goal(goal), "lower" if goal.lower else "higher", is_time=goal.target is not None)
    if figure := draw_panels([Panel(points, name_key(key), current().names.name_heading(row))], result):
        if goal.target is not None:
            format_cost_ticks(figure.axes[0].yaxis, goal.axis)
        marks = explain_marks(points.assign(low=np.nan), result)
        add_tuning_caption(figure, tuning, configurations, describe_bars(tuning), *marks)
    return figure


def draw_speedup(tuning: TuningResult, configurations: Sequence[Configuration], row: Label) -> Figure | None:
    """Draw each method's time with the fewest workers over its time with more; none if it missed with the fewest."""
    points = _tabulate_results(tuning, "workers").dropna(subset="x")
    fewest, most = points["x"].min(), points["x"].max()
    first_times = points[points["x"] == fewest].set_index("line")["value"]
    points = points.assign(value=points["line"].map(first_times) / points["value"], low=np.nan, high=np.nan)
    drawn = points[points["value"].between(0, np.inf, inclusive="neither")]
    base = current().names.name_heading(Label("", {"workers": f"{fewest:.0f}"}))
    panel = Panel(drawn, name_key("workers"), current().names.name_heading(row))
    if figure := draw_panels([panel], Result(f"speed-up over {base}", is_time=True)):
        figure.axes[0].plot([fewest, most], [1, most / fewest], ":", color="0.4", linewidth=0.9)
        notes = ["dotted: linear speed-up"]
        if len(drawn) < len(points):
            notes.append("a miss of the target gives no speed-up")
        add_tuning_caption(figure, tuning, configurations, *notes)
    return figure


def _tabulate_results(tuning: TuningResult, key: str) -> pd.DataFrame:
    """Return the points of a `Panel`."""
    has_numbers = is_numeric(tuning.list_values(key))
    references = find_references(tuning.records)
    rows = []
    for record in tuning.records:
        x = float(record.point[key]) if has_numbers else name_value(key, record.point[key])
        for place in record.standings.ranked:
            rows.append((place.name, None if place.name in references else x, *_read_result(place)))
    points = pd.DataFrame(rows, columns=COLUMNS).drop_duplicates()
    return points.assign(rival=points["line"])


def _read_result(place: Place) -> Interval:
    has_missed = np.isfinite(place.estimate.bound)
    return UNKNOWN._replace(value=np.inf) if has_missed else place.estimate.interval


def find_references(records: Sequence[Record]) -> list[str]:
    """Return the contenders whose runs have the same scores at all points, as long as some other's differ."""
    contenders = dict.fromkeys(name for record in records for name in record.contenders)
    references = []
    for name in contenders:
        first, *others = (record.standings.find_place(name) for record in records)
        if first is None or not np.isfinite(_read_result(first).value):
            continue
        if all(other and other.entry.scores.by_search == first.entry.scores.by_search for other in others):
            references.append(name)
    return references if len(references) < len(contenders) else []


def draw_grid(tuning: TuningResult, configurations: Sequence[Configuration]) -> Figure:
    """Draw a heat map of each method's tuned result over the keys, on one scale; a frame marks the leader of a cell."""
    *row_keys, key = tuning.keys
    goal = tuning.goal
    rows = [", ".join(name_value(each, record.point[each]) for each in row_keys) for record in tuning.records]
    columns = [name_value(key, record.point[key]) for record in tuning.records]
    index = pd.Index(dict.fromkeys(rows), name=", ".join(map(name_key, row_keys)))
    header = pd.Index([name_value(key, value) for value in tuning.list_values(key)], name=name_key(key))
    tables = {name: pd.DataFrame(np.nan, index, header) for name in tuning.contenders}
    for record, row, column in zip(tuning.records, rows, columns, strict=True):
        for place in record.standings.ranked:
            tables[place.name].loc[row, column] = _read_result(place).value

    values = np.concatenate([table.to_numpy().ravel() for table in tables.values()])
    values = values[np.isfinite(values)]
    colors = "YlGnBu_r" if goal.lower else "YlGnBu"  # the better, the darker
    if goal.lower and steep(values):
        decades = {name: table.apply(np.log10) for name, table in tables.items()}
        figure, panels = draw_maps(decades, np.log10(values), lambda value: _format_cell(10**value, goal), colors)
    else:
        figure, panels = draw_maps(tables, values, lambda value: _format_cell(value, goal), colors)
    by_contender = dict(zip(tables, panels, strict=True))
    for record, row, column in zip(tuning.records, rows, columns, strict=True):
        for place in record.standings.leaders if record.standings.is_contested else ():
            _frame_cell(by_contender[place.name], list(index).index(row), list(header).index(column))
    figure.suptitle(name_goal(goal), fontsize=9)
    notes = [tuning.units, "frame: leader"] if len(tables) > 1 else [tuning.units]
    if values.size < len(tables) * len(index) * len(header):
        notes.append("–: no result" if goal.target is None else "–: missed the target, or not ranked")
    add_tuning_caption(figure, tuning, configurations, *notes)
    return figure


def _format_cell(value: float, goal: Goal) -> str:
    if goal.target is None:
        return f"{value:.3g}" if goal.lower else f"{value:.3f}"
    return format_costs([UNKNOWN._replace(value=value)], goal.axis)[0]


def _frame_cell(axes: Axes, row: int, column: int) -> None:
    axes.add_patch(Rectangle((column - 0.46, row - 0.46), 0.92, 0.92, fill=False, color="#D55E00", linewidth=1.2))


def draw_tradeoff(group: Group, rows: pd.DataFrame, axis: Axis) -> Figure | None:
    """Draw each method's final value against what its final runs have spent, a point for each value of the last key.

    Args:
        group: a tuning with keys.
        rows: of its configurations in a comparison.
        axis: the cost.
    """
    assert group.tuning
    tuning, goal = group.tuning, group.tuning.goal
    *other_keys, key = tuning.keys
    panels: dict[Label, list[tuple[object, ...]]] = {}
    for configuration, row in zip(group.configurations, rows.to_dict("records"), strict=True):
        assert configuration.record
        point = configuration.record.point
        cost = _measure_cost(configuration, goal, axis)
        mark = name_value(key, point[key])
        title = Label("", {other: point[other] for other in other_keys})
        final = row["final"], row["final_low"], row["final_high"]
        panels.setdefault(title, []).append((configuration.name, cost or np.nan, *final, configuration.name, mark))
    drawn = []
    for title, own in panels.items():
        points = pd.DataFrame(own, columns=[*COLUMNS, "rival", "mark"])
        is_reference = points.duplicated(COLUMNS, keep=False)
        points = points.assign(mark=points["mark"].mask(is_reference, "")).drop_duplicates()
        drawn.append(Panel(points, name_axis(x_label(axis, group.runs), axis), current().names.name_heading(title)))
    result = Result(name_axis(f"final {goal.measure.replace('_', ' ')}", goal.metric.name), goal.metric.better)
    figure = draw_panels(drawn, result) if drawn else None
    if figure is None:
        return None
    for axes, panel in zip(figure.axes, drawn, strict=True):
        _mark_points(axes, panel.points)
        _format_costs(axes, axis)
    whole_runs = name_count((len(each.runs) for each in group.configurations), "seed")
    bars = describe_bars(tuning) if goal.target is None else f"bars: 95 % intervals over {whole_runs}"
    add_tuning_caption(figure, tuning, group.configurations, f"beside a point: {name_key(key)}", bars)
    return figure


def _measure_cost(configuration: Configuration, goal: Goal, axis: Axis) -> float:
    """Return what the final runs have spent on average. One worker sends nothing over a network."""
    record, costs = configuration.record, []
    assert record
    if axis == "bytes":
        return average_sent(configuration.finished, record, configuration.name)
    for run in filter(lambda run: run.has_axis(axis), configuration.finished):
        if record.has_borrowed(run) and (axis == TIME or COSTS[axis].is_traffic):
            continue
        sends_nothing = COSTS[axis].is_traffic and run.clients == 1
        costs.append(0.0 if sends_nothing else float(run.trace_metric(goal.metric.name, goal.split, axis).x[-1]))
    return fmean(costs) if costs else np.nan


def _mark_points(axes: Axes, points: pd.DataFrame) -> None:
    """Write its value to the right of each point, on the side that its line leaves free."""
    ordered = points.dropna(subset=["x", "value"]).sort_values("x")
    ordered["rises"] = ordered.groupby("line")["value"].diff(-1) < 0
    for point in ordered.to_dict("records"):
        place, offset = (point["x"], point["value"]), (4, -8 if point["rises"] else 3)
        axes.annotate(point["mark"], place, offset, textcoords="offset points", fontsize=6, color="0.3")


def _format_costs(axes: Axes, axis: Axis) -> None:
    """Put ticks at round costs, and not at the points."""
    if axes.get_xscale() == "log":
        label_logarithmic(axes.xaxis)
    else:
        axes.xaxis.set_major_locator(MaxNLocator(5))
    format_cost_ticks(axes.xaxis, axis)

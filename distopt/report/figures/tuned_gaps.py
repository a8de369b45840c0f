"""The first figure of a curve of final values: each method's value, its gap to the reference, and what it has sent."""

from collections.abc import Iterator, Sequence

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.lines import Line2D

from distopt.analysis.comparison.grouping import Configuration
from distopt.analysis.gaps import measure_difference
from distopt.analysis.labels import Label, is_numeric, label_row
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.result import TuningResult
from distopt.analysis.tuning.shared_runs import average_sent
from distopt.metrics.statistics import UNKNOWN, Interval
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import choose_looks
from distopt.report.figures.options import current, knowing
from distopt.report.figures.over_setting import Panel, Result, draw_points, explain_marks
from distopt.report.figures.progress import format_cost_ticks
from distopt.report.figures.style import PAGE, PANEL, add_legend, apply_y_options, fit_values, legend_height, wide, wrap
from distopt.report.figures.ticks import label_logarithmic
from distopt.report.figures.tuned_curve import COLUMNS, find_references
from distopt.report.figures.tuned_words import add_tuning_caption, describe_bars, name_goal, name_key, name_value

AXIS_LETTERS = 26  # of a line of the label beside a panel


def draw_gaps(tuning: TuningResult, configurations: Sequence[Configuration]) -> Figure | None:
    """Draw three panels over the last key, with a line for each method and each value of the other key."""
    key, goal = tuning.keys[-1], tuning.goal
    finals, gaps, sent = _tabulate_points(tuning, configurations)
    if finals["value"].isna().all():
        return None
    lines = finals.drop_duplicates("line")
    reference = current().names.name_in_sentence(tuning.records[0].standings.reference)
    results = [Result(name_goal(goal), goal.metric.better), Result(f"gap to {reference} (%)", goal.metric.better)]
    results += [Result("data sent, up and down")] if sent["value"].gt(0).any() else []
    with knowing(_label_lines(tuning)):
        looks = dict(zip(lines["line"], choose_looks(lines["rival"].tolist()), strict=True))
        figure, panels = _lay_out(len(results), list(looks))
        for axes, points, result in zip(panels, (finals, gaps, sent), results, strict=False):
            draw_points(axes, Panel(points, name_key(key)), looks, result)
            axes.set_ylabel(wrap(result.label, AXIS_LETTERS))
        _scale_values(panels, finals, gaps, results[0])
        _mark_gaps(panels[1], gaps)
        add_legend(figure, [Line2D([], [], label=line, **look._asdict()) for line, look in looks.items()])
    notes = explain_marks(finals.assign(low=np.nan), results[0])
    if panels[1].texts:
        notes.append(f"beside a gap: the paired difference in {goal.metric.name.replace('_', ' ')}")
    add_tuning_caption(figure, tuning, configurations, describe_bars(tuning), *notes)
    return figure


def _label_lines(tuning: TuningResult) -> Iterator[Label]:
    """Yield the labels of each method at each value of the other key; a data frame keeps only their texts."""
    for record in tuning.records:
        for place in record.standings.places:
            yield label_row(place.name, _label_other_keys(tuning, record))


def _label_other_keys(tuning: TuningResult, record: Record) -> Label:
    return Label("", {key: record.point[key] for key in tuning.keys[:-1]})


def _tabulate_points(tuning: TuningResult, configurations: Sequence[Configuration]) -> list[pd.DataFrame]:
    """Return the points of the three panels. A method with the same runs at all values is a horizontal line."""
    key = tuning.keys[-1]
    has_numbers = is_numeric(tuning.list_values(key))
    rows: dict[Label, list[Record]] = {}
    for record in tuning.records:
        rows.setdefault(_label_other_keys(tuning, record), []).append(record)
    everywhere = find_references(tuning.records)
    finals, gaps, sent = [], [], []
    for row, records in rows.items():
        flat = find_references(records)
        for record in records:
            x = float(record.point[key]) if has_numbers else name_value(key, record.point[key])
            for place in record.standings.ranked:
                line = place.name if place.name in everywhere else label_row(place.name, row)
                finals.append((line, None if place.name in flat else x, *place.estimate.interval, place.name))
                if place.name != record.standings.reference:
                    absolute, percent = measure_difference(record.standings, place.name)
                    gaps.append((line, x, *percent, absolute.value))
                sent.append((line, x, *_read_sent(record, place.name, configurations)))
    return [
        pd.DataFrame(finals, columns=[*COLUMNS, "rival"]).drop_duplicates(),
        pd.DataFrame(gaps, columns=[*COLUMNS, "absolute"]),
        pd.DataFrame(sent, columns=COLUMNS).dropna(subset="value"),
    ]


def _read_sent(record: Record, contender: str, configurations: Sequence[Configuration]) -> Interval:
    """Return the bytes of a run; none if it sends nothing, which a logarithmic axis cannot show."""
    runs = [run for each in configurations if each.record is record and each.name == contender for run in each.runs]
    return UNKNOWN._replace(value=average_sent(runs, record, contender) or np.nan)


def _lay_out(count: int, labels: Sequence[str]) -> tuple[Figure, list[Axes]]:
    width = wide(PAGE)
    columns = count if width >= count * PANEL else 1
    height = 0.3 + 2.0 * count / columns + 0.5 * current().caption + legend_height(labels, width)
    figure = Figure(figsize=(width, height), layout="constrained")
    return figure, list(figure.subplots(count // columns, columns, squeeze=False).flat)


def _scale_values(panels: Sequence[Axes], finals: pd.DataFrame, gaps: pd.DataFrame, result: Result) -> None:
    fit_values(panels[0], finals["value"], finals[["low", "high"]], log_if_steep=result.better == "lower")
    apply_y_options(panels[0], finals["value"].to_numpy(float), result.label)
    fit_values(panels[1], [0.0, *gaps["value"]], gaps[["low", "high"]])
    panels[1].axhline(0, color="0.4", linewidth=0.8)
    for axes in panels[1:]:  # each has the range of the first, although it may lack a point
        axes.sharex(panels[0])
    for axes in panels[2:]:
        axes.set_yscale("log")
        label_logarithmic(axes.yaxis)
        format_cost_ticks(axes.yaxis, "bytes")


def _mark_gaps(axes: Axes, gaps: pd.DataFrame) -> None:
    """Write the gaps of an only line in the metric's unit. Those of several would overlap, and are in the table."""
    if gaps["line"].nunique() > 1 or not pd.api.types.is_numeric_dtype(gaps["x"]):
        return
    points = gaps.dropna(subset="value").sort_values("x").to_dict("records")
    for i, point in enumerate(points):
        is_last = point is points[-1]
        neighbour = points[i - 1 if is_last else i + 1]
        across, side = (-4, "right") if is_last else (4, "left")
        up = -8 if neighbour["value"] > point["value"] else 3  # away from the line
        text, place = f"{point['absolute']:+.2g}", (point["x"], point["value"])
        axes.annotate(text, place, (across, up), textcoords="offset points", fontsize=6, ha=side)

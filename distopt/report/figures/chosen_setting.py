"""The points of `plot --x SETTING`: which configurations form a line, and what each one's value is."""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import numpy as np
import pandas as pd

from distopt.analysis.comparison.contenders import OPTIMIZER, RELEASE, name_contenders
from distopt.analysis.comparison.grouping import Configuration, differing, shortened
from distopt.analysis.comparison.rows import seed_means
from distopt.analysis.comparison.varied import list_row_settings, name_setting
from distopt.analysis.labels import Label
from distopt.errors import ResultsError
from distopt.metrics.statistics import mean_interval
from distopt.report.columns import NEED_TARGET
from distopt.report.comparison.compare import Comparison
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import MANY
from distopt.report.figures.names import tags
from distopt.report.figures.options import knowing
from distopt.report.figures.over_setting import Panel, Result, draw_over_setting, read_result, select_best
from distopt.report.figures.progress import list_logged
from distopt.report.figures.style import name_axis
from distopt.report.figures.tuned import named
from distopt.runs.identity import list_consequences


def plan_over_setting(comparison: Comparison, key: str, quantity: str) -> dict[str, Callable[[], Figure | None]]:
    """Return what draws a quantity over a setting, by name. Groups that differ only in this setting share a figure.

    Args:
        comparison: of the runs.
        key: of a setting that varies in it.
        quantity: a numeric column of its rows, such as `final`, or of the runs' commits.
    """
    pools: dict[tuple[tuple[str, str], ...], list[int]] = {}
    moving = {key, *list_consequences(key)}
    for i, group in enumerate(comparison.groups):
        pools.setdefault(tuple(pair for pair in group.setting.items() if pair[0] not in moving), []).append(i)
    examples = [replace(comparison.groups[members[0]], setting=dict(shared)) for shared, members in pools.items()]
    drawings: dict[str, Callable[[], Figure | None]] = {}
    for members, tag in zip(pools.values(), tags(examples), strict=True):
        measured = comparison.chosen[members[0]][0].name if quantity == "final" else quantity
        name = named(re.sub(r"\W+", "-", measured) + "_over", name_setting(key))
        drawings[f"{name}_{tag}" if len(pools) > 1 else name] = partial(_draw, comparison, members, key, quantity)
    return drawings


def _draw(comparison: Comparison, members: Sequence[int], key: str, quantity: str) -> Figure | None:
    groups = [comparison.groups[i] for i in members]
    tables = comparison.join_orders().tables
    rows = pd.concat([tables[i][1] for i in members], ignore_index=True)
    has_runs = (rows["runs"] > 0).to_numpy()
    configurations = [configuration for group in groups for configuration in group.configurations]
    by_row: list[Configuration | None] = [None] * len(rows)
    for i, position in enumerate(np.flatnonzero(has_runs)):
        by_row[position] = configurations[i]
    settings = list_row_settings(groups)
    if len({row.get(key) for row in settings}) < 2:
        return None
    if any("code" in group.names for group in groups):  # versions of distopt are never joined without a word
        for row, configuration in zip(settings, by_row, strict=True):
            if configuration and not configuration.record:
                row["optimizer.code"] = str(configuration.runs[0].info.get("code"))[:8]
    if quantity in NEED_TARGET and rows["target"].nunique() > 1:
        raise ResultsError(f"metric={quantity}: each value of {name_setting(key)} has its own target; give --target")
    result, points = _measure(rows, by_row, quantity)
    places = _place(settings, key)
    labels, tied = _label_lines(settings, key, places.isna().tolist())
    contenders = name_contenders([{**row, key: ""} if key != OPTIMIZER else row for row in settings])
    points = points.assign(x=places, line=labels, rival=contenders)
    notes = [f"changes with it: {', '.join(tied)}"] if tied else []
    if points["line"].nunique() > MANY:
        if result.better is None:
            count = points["line"].nunique()
            raise ResultsError(f"metric={quantity}: {count} lines are too many for one figure; name fewer runs")
        methods = contenders if len(set(contenders)) <= MANY else [row[OPTIMIZER] for row in settings]
        points = select_best(points.assign(line=methods, rival=methods))
        notes = ["each point is the best over the other settings"]
    with knowing([*labels, *contenders]):
        return draw_over_setting([Panel(points, name_setting(key))], result, configurations, notes)


def _measure(
    rows: pd.DataFrame, configurations: Sequence[Configuration | None], quantity: str
) -> tuple[Result, pd.DataFrame]:
    """Return a result and its points. A configuration without a finished run has a value only for reaching a target."""
    if quantity in rows:
        result, points = read_result(rows, quantity, list(filter(None, configurations)))
    else:
        means = [mean_interval(_average_logged(each, quantity) if each else []) for each in configurations]
        result, points = (
            Result(name_axis(f"{quantity}, mean over commits", quantity)),
            pd.DataFrame(means, columns=["value", "low", "high"]),
        )
    if quantity not in NEED_TARGET:
        points.loc[[not (each and each.finished) for each in configurations], ["value", "low", "high"]] = np.nan
    return result, points


def _average_logged(configuration: Configuration, column: str) -> list[float]:
    """Return each seed's mean of a column of the commits, over the finished runs that have it."""
    runs = [run for run in configuration.finished if column in list_logged(run)]
    means = {i: float(run.commits[column].mean()) for i, run in enumerate(runs)}
    return list(seed_means([run.seed for run in runs], means).values())


def _place(settings: Sequence[Mapping[str, str]], key: str) -> "pd.Series[Any]":
    """Return the x of each row: numbers if the setting has several and no words, else words. A baseline has none.

    Baselines are the rows that lack the setting and, beside numbers, those where it is null or infinite.
    """
    texts = pd.Series([row.get(key) for row in settings], dtype=object)
    numbers = pd.to_numeric(texts, errors="coerce")
    finite = numbers.where(np.isfinite(numbers))
    if numbers.count() == texts.count() and finite.nunique() > 1 and key != RELEASE:
        return finite
    with_nulls = [varied.get(key, row.get(key)) for row, varied in zip(settings, differing(settings), strict=True)]
    return pd.Series(with_nulls, dtype=object)


def _label_lines(
    settings: Sequence[Mapping[str, str]], key: str, is_baseline: Sequence[bool]
) -> tuple[list[str], list[str]]:
    """Return the line of each row, and the names of the settings that change together with the key.

    A line is an optimizer with all other settings equal, apart from those that follow from the key's value.
    """
    varied = differing(settings)
    names = shortened(other for row in varied for other in row)
    methods = ["" if key == OPTIMIZER else row[OPTIMIZER] for row in settings]
    tied: dict[str, set[str]] = {}
    for method in dict.fromkeys(methods):
        placed = [row for i, row in enumerate(settings) if methods[i] == method and not is_baseline[i]]
        tied[method] = {other for other in names if other not in (key, OPTIMIZER) and _follows(other, key, placed)}
    labels = []
    for row, method, baseline in zip(varied, methods, is_baseline, strict=True):
        omitted = {OPTIMIZER} if baseline else {OPTIMIZER, key, *tied[method]}
        others = {other: value for other, value in row.items() if other not in omitted}
        labels.append(Label(method, others, names) or "_")
    return labels, sorted({names[other] for keys in tied.values() for other in keys})


def _follows(other: str, key: str, settings: Sequence[Mapping[str, str]]) -> bool:
    """Return whether a setting varies, but has only one value for each value of the key."""
    pairs = {(row.get(key), row.get(other)) for row in settings}
    return len(pairs) == len({x for x, _ in pairs}) and len({value for _, value in pairs}) > 1

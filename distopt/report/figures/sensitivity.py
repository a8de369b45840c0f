"""The figure `sensitivity`: the final metric over each hyperparameter that was swept."""

import pandas as pd

from distopt.analysis.comparison.grid import Grid, grids
from distopt.analysis.comparison.grouping import Group
from distopt.analysis.comparison.rows import FINAL_ORDER
from distopt.analysis.labels import Label
from distopt.report.figures.literal import Figure
from distopt.report.figures.options import knowing
from distopt.report.figures.over_setting import Panel, draw_over_setting, read_result, select_best

LINES = 8


def sensitivity_figure(group: Group, rows: pd.DataFrame) -> Figure | None:
    """Draw a panel per hyperparameter, and a line per grid (see `grid.sensitivity`) at the best of the other ones.

    With more than eight grids only each optimizer's best grid is drawn. None without a grid.
    """
    shown = list(grids(group, rows))
    notes = []
    if len(shown) > LINES:
        shown, notes = _select_best_grids(shown), ["only each optimizer's best grid"]
    by_key: dict[str, list[pd.DataFrame]] = {}
    labels = [Label(grid.optimizer).add_settings(grid.name) for grid in shown]
    for grid, label in zip(shown, labels, strict=True):
        result, points = read_result(grid.rows, "final", group.configurations)
        points = points.assign(line=label, rival=grid.rows["contender"].iloc[0])
        for key in map(str, grid.values):
            over_key = points.assign(x=grid.values[key]).dropna(subset="x")
            by_key.setdefault(key, []).append(select_best(over_key))
    if not by_key:
        return None
    if any(len(grid.values.columns) > 1 for grid in shown):
        notes.append("each point is the best over the other settings")
    panels = [Panel(pd.concat(lines), key) for key, lines in by_key.items()]
    with knowing(labels):
        return draw_over_setting(panels, result, group.configurations, notes)


def _select_best_grids(every: list[Grid]) -> list[Grid]:
    best: dict[str, int] = {}
    for i in sorted(range(len(every)), key=lambda i: min(every[i].rows[FINAL_ORDER])):
        best.setdefault(every[i].optimizer, i)
    return [every[i] for i in sorted(best.values())]

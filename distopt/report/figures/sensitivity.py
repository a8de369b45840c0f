"""The figure `sensitivity`: the final metric over each hyperparameter that was swept."""

from collections.abc import Mapping, Sequence

import numpy as np
import pandas as pd

from distopt.analysis.comparison.grid import Grid, grids, sort_best_first
from distopt.analysis.comparison.grouping import Group
from distopt.analysis.comparison.rows import FINAL_ORDER
from distopt.analysis.labels import Label
from distopt.report.figures.heatmap import Tables, draw_finals
from distopt.report.figures.literal import Figure
from distopt.report.figures.options import knowing
from distopt.report.figures.over_setting import Panel, draw_over_setting, read_result, select_best
from distopt.report.figures.tuned_words import name_key

LINES = 8


def sensitivity_figure(group: Group, rows: pd.DataFrame) -> Figure | None:
    """Draw a heat map of each grid (see `grid.sensitivity`) if all vary two common hyperparameters, and else lines.

    With more than eight grids only each optimizer's best grid is drawn. None without a grid.
    """
    shown = list(grids(group, rows))
    if not shown:
        return None
    notes = []
    if len(shown) > LINES:
        shown, notes = _select_best_grids(shown), ["only each optimizer's best grid"]
    by_label = {Label(grid.optimizer).add_settings(grid.name): grid for grid in shown}
    shared = pd.concat([grid.values for grid in shown], join="inner")
    keys = shared.nunique().sort_values(ascending=False, kind="stable").index[:2].tolist()
    with knowing(list(by_label)):
        if len(keys) < 2:
            return _draw_lines(by_label, group, notes)
        if any(len(grid.values.columns) > 2 for grid in shown):
            notes.append("each cell is the best over the other settings")
        tables: Tables = {label: _tabulate_grid(grid, shared[keys]) for label, grid in by_label.items()}
        return draw_finals(tables, group, rows, " · ".join(notes))


def _tabulate_grid(grid: Grid, places: pd.DataFrame) -> pd.DataFrame:
    """Return a grid's best final value at each of the values that two hyperparameters have in any grid."""
    across, down = places.columns
    cells = grid.rows.assign(across=grid.values[across].to_numpy(), down=grid.values[down].to_numpy())
    best = sort_best_first(cells, FINAL_ORDER).drop_duplicates(["across", "down"])
    table = best.pivot(index="down", columns="across", values="final")
    table = table.reindex(index=np.unique(places[down].dropna()), columns=np.unique(places[across].dropna()))
    return table.rename_axis(index=name_key(down), columns=name_key(across))


def _draw_lines(by_label: Mapping[Label, Grid], group: Group, notes: Sequence[str]) -> Figure | None:
    """Draw a panel per hyperparameter, and a line per grid at the best of the other ones."""
    by_key: dict[str, list[pd.DataFrame]] = {}
    for label, grid in by_label.items():
        result, points = read_result(grid.rows, "final", group.configurations)
        points = points.assign(line=label, rival=grid.rows["contender"].iloc[0])
        for key in map(str, grid.values):
            over_key = points.assign(x=grid.values[key]).dropna(subset="x")
            by_key.setdefault(key, []).append(select_best(over_key))
    if not by_key:
        return None
    if any(len(grid.values.columns) > 1 for grid in by_label.values()):
        notes = [*notes, "each point is the best over the other settings"]
    panels = [Panel(pd.concat(lines), name_key(key)) for key, lines in by_key.items()]
    return draw_over_setting(panels, result, group.configurations, notes)


def _select_best_grids(every: list[Grid]) -> list[Grid]:
    best: dict[str, int] = {}
    for i in sorted(range(len(every)), key=lambda i: min(every[i].rows[FINAL_ORDER])):
        best.setdefault(every[i].optimizer, i)
    return [every[i] for i in sorted(best.values())]

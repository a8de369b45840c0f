"""The figure `attackers`: the final metric over the number of Byzantine workers."""

import pandas as pd

from distopt.analysis.comparison.grouping import Group
from distopt.analysis.comparison.varied import list_row_settings
from distopt.analysis.labels import Label
from distopt.report.figures.literal import Figure
from distopt.report.figures.options import knowing
from distopt.report.figures.over_setting import Panel, draw_over_setting, read_result, select_best


def attackers_figure(group: Group, rows: pd.DataFrame) -> Figure | None:
    """Draw a panel per attack, and a line per optimizer and aggregation rule at the best of its other settings.

    Runs without an attack are in every panel. None if there is no attack, or only one number of attackers.
    """
    settings = list_row_settings([group])
    attacks = pd.Series([row.get("attack.name", "none") for row in settings])
    counts = [len(each.runs[0].info.get("attackers") or ()) for each in group.configurations]
    if attacks.eq("none").all() or len(set(counts)) < 2:
        return None
    optimizers = [each.optimizer for each in group.configurations]
    lines = [row.get("fold.name", "mean") for row in settings]
    if len(set(optimizers)) > 1:
        lines = [Label(optimizer, remark=f", {fold}") for optimizer, fold in zip(optimizers, lines, strict=True)]
    result, points = read_result(rows, "final", group.configurations)
    points = points.assign(x=counts, line=lines, rival=[each.contender for each in group.configurations])
    panels = [
        Panel(select_best(points[attacks.isin([attack, "none"])]), "Byzantine workers", Label("", {"attack": attack}))
        for attack in sorted(set(attacks) - {"none"})
    ]
    with knowing(lines):
        return draw_over_setting(panels, result, group.configurations)

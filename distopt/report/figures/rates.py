"""The figure of schedules: the learning rate of each commit, over time."""

from collections.abc import Sequence

from distopt.analysis.comparison.grouping import Configuration
from distopt.report.figures.literal import Figure
from distopt.report.figures.looks import appearance, space_markers
from distopt.report.figures.progress import x_label
from distopt.report.figures.style import COLUMN, add_caption, add_legend, legend_height, list_entries, wide

POINTS = 2000  # of a line


def rates_figure(configurations: Sequence[Configuration]) -> Figure | None:
    """Draw the column `rate` of the commits of each configuration's first run, a line per worker.

    None if no run follows a schedule.
    """
    shown = [look for look in appearance(configurations) if "rate" in look[0].runs[0].commits]
    if not shown:
        return None
    height = 2.5 + legend_height([look[0].label for look in shown], COLUMN)
    figure = Figure(figsize=(wide(COLUMN), height), layout="constrained")
    axes = figure.subplots()
    for i, (configuration, shade, mark) in enumerate(shown):
        run = configuration.runs[0]
        commits, label = run.commits.iloc[:: max(1, len(run.commits) // POINTS)], str(configuration.label)
        for _, of_worker in commits.groupby("worker"):
            times, rates, spacing = of_worker["time_s"], of_worker["rate"], space_markers(i, len(shown))
            axes.plot(times, rates, color=shade, marker=mark, markevery=spacing, linewidth=0.8, label=label)
            label, mark = "_", ""  # one entry of the legend, and one row of markers, for all workers
    axes.set(xlabel=x_label("time", shown[0][0].runs), ylabel="learning rate", xlim=(0, None), ylim=(0, None))
    add_legend(figure, list_entries(axes))
    add_caption(figure, [configuration for configuration, *_ in shown], "first run of each; a line per worker")
    return figure

"""Figures as `distopt plot --output` writes them."""

from distopt.analysis.comparison.sources import Sources
from distopt.report.figures import plots
from distopt.report.figures.showing import showing


def plot_runs(runs, folder, x="time", metrics=None, *, reference=None, target=None, say=print):
    found, drawings = plots.plan_figures(Sources(runs), x, metrics, reference, target, None, say)
    with showing(found.groups):
        return plots.write(drawings, folder)

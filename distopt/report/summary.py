"""The files with which a tuning ends: its table, the figures of that table, and its report."""

from pathlib import Path

from distopt.analysis.comparison.grouping import Group
from distopt.analysis.comparison.sources import gather
from distopt.analysis.tuning import study_files
from distopt.analysis.tuning.result import TuningResult
from distopt.report import page
from distopt.report.answer.paper import save_answer
from distopt.report.comparison.compare import compare_runs
from distopt.report.figures import plots
from distopt.report.figures.arguments import showing
from distopt.report.figures.tuned import tuned_figures
from distopt.report.table import render
from distopt.system.extras import optional
from distopt.system.files.generated import GeneratedFile

TABLE = GeneratedFile("table.csv", r"optimizer,[^\n]*,chosen_by,typical_worse_by,")


def summary_files(tuning: TuningResult) -> dict[str, Path]:
    """Return where the table, the main figure or a study's page, and the report are."""
    if tuning.names:
        overview = {"study": study_files.PAGE.find(tuning.folder)}
    else:
        first, *_ = tuned_figures(Group((), {}, tuning=tuning))
        overview = {"figure": tuning.folder / "plots" / f"{first}.png"}
    return {"table": TABLE.find(tuning.folder), **overview, "report": page.REPORT.find(tuning.folder)}


def write_summary(tuning: TuningResult) -> None:
    """Write them; raises OSError or ResultsError."""
    files, found = summary_files(tuning), gather([tuning], read=lambda run: run.sent)
    TABLE.write(tuning.folder, render(tuning.table, "csv").encode())
    comparison = compare_runs(found)
    with optional("no table for a paper"):
        save_answer(comparison, tuning.folder)
    if "figure" in files:
        with optional("no figures"), showing(comparison.groups):
            plots.write(tuned_figures(comparison.groups[0]), files["figure"].parent)
    with optional("no report"):
        page.REPORT.write(tuning.folder, page.render(comparison, found.problems, tuning.folder).encode())

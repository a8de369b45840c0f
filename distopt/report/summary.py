"""The files with which a tuning ends: its table, the figures of that table, and its report."""

from pathlib import Path

from distopt.analysis.comparison.grouping import Group
from distopt.analysis.comparison.sources import gather
from distopt.analysis.tuning import study_files
from distopt.analysis.tuning.result import TuningResult
from distopt.report import page, views
from distopt.report.answer.paper import save_answer
from distopt.report.comparison.compare import compare_runs
from distopt.report.figures import plots
from distopt.report.figures.showing import showing
from distopt.report.figures.tuned import tuned_figures
from distopt.report.table import render
from distopt.system.extras import optional
from distopt.system.files.generated import GeneratedFile

TABLE = GeneratedFile("table.csv", r"optimizer,[^\n]*,chosen_by,typical_worse_by,")


def summary_files(tuning: TuningResult) -> dict[str, Path]:
    """Return where the table, the main figure and the report are. Only a study with a curve has such a figure."""
    files = {"table": TABLE.find(tuning.folder)}
    if not tuning.names:
        first, *_ = tuned_figures(Group((), {}, tuning=tuning))
        files["figure"] = tuning.folder / "plots" / f"{first}.png"
    elif any(record.listed for record in tuning.records):
        curves = [path for kind in views.CURVES if (path := tuning.folder / f"{kind}.png").exists()]
        files |= {"figure": curves[0]} if curves else {}
    return files | {"report": page.REPORT.find(tuning.folder)}


def write_summary(tuning: TuningResult) -> None:
    """Write them, and the views of a study; raises OSError or ResultsError."""
    folder, found = tuning.folder, gather([tuning], read=lambda run: run.sent)
    TABLE.write(folder, render(tuning.table, "csv").encode())
    comparison = compare_runs(found)
    if tuning.names:
        views.write_tables(tuning, comparison)
    with optional("no table for a paper"):
        save_answer(comparison, folder)
    with optional("no figures"), showing(comparison.groups):
        if tuning.names:
            plots.write(views.plan_figures(tuning, comparison), folder)
        else:
            plots.write(tuned_figures(comparison.groups[0]), folder / "plots")
    with optional("no report"):
        report = page.render(comparison, found.problems, folder).encode()
        page.REPORT.write(folder, report)
        if tuning.names:
            study_files.PAGE.write(folder, report)
            study_files.MARKDOWN.write(folder, page.render_markdown(comparison).encode())

"""The files of a benchmark: its rows, its figure, and the page with its verdicts and tables."""

import json
from base64 import b64encode
from pathlib import Path

import pandas as pd

from distopt.advice.report import benchmark
from distopt.advice.report.benchmark_figure import draw_speedups
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.report.answer.caveats import list_caveats, list_details
from distopt.report.figures import plots
from distopt.report.figures.options import current, using
from distopt.report.page import REPORT
from distopt.report.page.advice_files import ROWS_FILE
from distopt.report.page.template import filled
from distopt.system.extras import optional


def write_benchmark(rows: pd.DataFrame, folder: Path, caption: str) -> dict[str, Path]:
    """Write the files, and return them by what they are."""
    data = ROWS_FILE.write(folder, json.dumps(benchmark.list_records(rows), indent=1).encode())
    files = {}
    if panels := list_panels(rows):
        columns = len(panels) // rows["cluster"].nunique()
        with optional("no figure"), using(current()._replace(names=benchmark.read_names(rows))):
            files["figure"], *_ = plots.write({benchmark.NAME: lambda: draw_speedups(panels, columns, caption)}, folder)
    return files | {"report": REPORT.write(folder, render_benchmark(folder).encode()), "data": data}


def list_panels(rows: pd.DataFrame) -> list[tuple[str, pd.DataFrame]]:
    """Return the title and the rows of a figure's panel for each cluster, workload and target, without one worker."""
    panels = []
    for cluster, on_cluster in rows[rows["optimizer"] != ONE_WORKER_LABEL].groupby("cluster", sort=False):
        for (workload, goal), own in on_cluster.groupby(["workload", "goal"], sort=False):
            panels.append((f"{workload}, {cluster}: {goal}", own))
    return panels


def render_benchmark(folder: Path) -> str:
    """Return the page as HTML; raises ResultsError if the folder's rows cannot be read."""
    rows, figure = benchmark.read_rows(ROWS_FILE.find(folder)), folder / f"{benchmark.NAME}.png"
    values = {
        "verdicts": [*benchmark.list_verdicts(rows)],
        "tables": [*benchmark.list_tables(rows)],
        "regimes": [*benchmark.describe_regimes(rows)],
        "caveats": list_details(list_caveats([benchmark.collect_findings(rows)], benchmark.read_names(rows))),
        "legend": f"{benchmark.describe_legend(rows)} {benchmark.describe_marks(rows)}",
        "figure": b64encode(figure.read_bytes()).decode() if figure.is_file() else None,
    }
    return filled("benchmark.html", values, [], Path(__file__).parent)

"""The page with the packaged benchmark's tables and controls, and the README's figure."""

import json
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pandas as pd

from distopt.report.answer.caveats import list_caveats, list_details
from distopt.report.benchmark import LEGEND, MARKS, collect_findings, describe_regimes, list_tables, shorten_label
from distopt.report.figures.benchmark import draw_speedups
from distopt.report.figures.literal import Figure
from distopt.report.labels import Names
from distopt.report.page.benchmark import list_panels
from distopt.report.table import render
from distopt.search.benchmark import answer, schedule
from distopt.search.benchmark.request import Request
from scripts.benchmark import calibration
from scripts.benchmark.placebos import TOLERANCE

TITLES = {"mnist": "MNIST, non-IID; equally fast workers", "text": "text, IID; equally fast workers"}
#: the baselines of the README's figure, and their labels there
SHOWN = {
    "synchronous": "synchronous",
    "synchronous compression=both commits=int8": "synchronous int8",
    "diloco": "diloco",
    "diloco compression=both commits=int8": "diloco int8",
    "scaffold": "scaffold",
    "adag": "adag",
}


def locate_controls(folder: Path) -> Path:
    """Return the file of the controls' scores."""
    return folder / "controls.json"


def locate_finalists(folder: Path, workload: str) -> Path:
    """Return the file of the re-timed and trained times of a workload's finalists."""
    return folder / f"finalists-{workload}.json"


def tabulate_baselines(request: Request) -> pd.DataFrame:
    """Return the rows of the stored baselines."""
    return answer.tabulate_answer(request, schedule.read_baselines(request))


def draw_overview(request: Request) -> Figure:
    """Draw a panel per workload on the first cluster, with a few methods."""
    every = tabulate_baselines(request._replace(clusters=request.clusters[:1]))
    panels = [
        (TITLES[workload], rows[rows["optimizer"].isin(SHOWN)].replace({"optimizer": SHOWN}))
        for workload, (_, rows) in zip(request.workloads, list_panels(every), strict=True)
    ]
    return draw_speedups(panels, len(panels))


def compose_page(request: Request, folder: Path) -> str:
    """Return the page, with the finalists and controls that are stored in a folder."""
    parts = [
        "# The benchmark's baselines\n",
        f"{LEGEND} [The reference](../../docs/reference/benchmark.md) has the protocol.\n",
        MARKS.replace("*", r"\*") + "\n",
    ]
    every = tabulate_baselines(request._replace(clusters=[*request.benchmark.clusters]))
    for workload, rows in every.groupby("workload", sort=False):
        caveats = list_details(list_caveats([collect_findings(rows)], Names()))
        parts += [f"{paragraph}\n" for paragraph in (f"## {workload}", *describe_regimes(rows), *caveats)]
        for section in list_tables(rows):
            parts += [" ".join([f"{section.title}.", *section.statements]) + "\n", render(section.table, "markdown")]
        parts += _describe_finalists(_read_rows(locate_finalists(folder, str(workload))))
    parts += _describe_calibration(request)
    parts += _describe_controls(_read_rows(locate_controls(folder)))
    return "\n".join(parts)


def _describe_finalists(finalists: pd.DataFrame) -> Iterator[str]:
    errors = np.abs(finalists["trained"] / finalists["retimed"] - 1)
    yield (
        f"**Finalists**, trained under these conditions on fresh seeds, differ from their re-timed times by a "
        f"median of {errors.median():.0%}, and by {errors.max():.0%} at most. Times are in steps.\n"
    )
    shown = finalists.assign(
        optimizer=finalists["optimizer"].map(shorten_label), ratio=finalists["ratio"].map("{:g}".format)
    )
    yield render(shown, "markdown", {"retimed": "re-timed"})


def _describe_calibration(request: Request) -> Iterator[str]:
    baselines = schedule.read_baselines(request)
    (grid,) = answer.list_grids(request, baselines)
    yield "## Tests of the verdict\n"
    yield "**Leave one out.** Each baseline is entered as new against the others. Cells have gain and verdict.\n"
    yield render(calibration.tabulate_left_out(baselines, grid), "markdown")
    yield (
        "**The smallest gain that is detected.** The stored runs of each class's leader are sped up by a factor, and "
        "entered against all baselines. They are called faster from the factor in the fourth column. The last column "
        "is the gain over the best baselines that is detected in four of five cases, a median of the runs above.\n"
    )
    yield render(calibration.tabulate_power(baselines, grid), "markdown")
    against_all = [*calibration.list_false_alarms(baselines, grid, head_to_head=False)]
    head_to_head = [*calibration.list_false_alarms(baselines, grid, head_to_head=True)]
    if against_all:
        yield (
            "**False positives.** One search of a baseline is entered as a copy against the other search, on each "
            f"workload and on all together. Of {len(against_all)} such copies, {sum(against_all)} are called faster in "
            f"any class. Against their original alone, which is the stricter test, {sum(head_to_head)} are. The copies "
            "share their runs, so they are not independent trials.\n"
        )


def _describe_controls(controls: pd.DataFrame) -> Iterator[str]:
    yield "## Controls\n"
    yield (
        "Each control has one search on the first workload. Its score over the baseline that it wraps is the geometric "
        "mean of its gains in the default conditions [95 % interval]. The three placebos must stay within a factor of "
        f"{TOLERANCE}, a second gradient must cost time, and int8 must gain at ratios from 30 on.\n"
    )
    yield render(controls.assign(passed=controls["passed"].map({True: "yes", False: "no"})), "markdown")


def _read_rows(path: Path) -> pd.DataFrame:
    return pd.DataFrame(json.loads(path.read_text("utf-8")))

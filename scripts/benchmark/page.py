"""The page with the packaged benchmark's tables and controls, and the README's figure."""

from collections.abc import Iterator
from itertools import product
from pathlib import Path

import numpy as np
import pandas as pd

from distopt.advice.benchmark import answer, schedule
from distopt.advice.benchmark.request import Request
from distopt.advice.report.benchmark import (
    collect_findings,
    describe_leaders,
    describe_legend,
    describe_marks,
    describe_regimes,
    list_tables,
    name_method,
    read_names,
)
from distopt.advice.report.benchmark_figure import draw_speedups
from distopt.advice.report.benchmark_page import list_panels
from distopt.report.answer.caveats import list_caveats, list_details
from distopt.report.answer.wording import join_names
from distopt.report.figures.literal import Figure
from distopt.report.figures.options import current, using
from distopt.report.labels import Names
from distopt.report.table import render
from scripts.benchmark import calibration
from scripts.benchmark.challenge import locate_outcome
from scripts.benchmark.placebos import TOLERANCE
from scripts.benchmark.records import Row, read_rows
from scripts.tools.challenge import REPLACES

TITLES = {"mnist": "MNIST, non-IID; equally fast workers", "text": "text, IID; equally fast workers"}
#: the baselines of the README's figure
SHOWN = (
    "synchronous",
    "synchronous compression=both compression@compression.commits=int8",
    "diloco",
    "diloco compression=both compression@compression.commits=int8",
    "scaffold",
    "adag",
)
FIGURE, REFERENCE = "../../../docs/images/benchmark.png", "../../../docs/reference/benchmark.md"
STANDINGS = (
    "The *ratio* is the time to exchange the model over that of a step. Under each condition, a method *wins* if all "
    "others are [behind](../../../docs/comparison.md#verdicts) it. Otherwise it *leads*, and the rivals that are not "
    "behind follow. "
    f"[The reference]({REFERENCE}) has the protocol."
)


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
        (TITLES[workload], rows[rows["optimizer"].isin(SHOWN)])
        for workload, (_, rows) in zip(request.workloads, list_panels(every), strict=True)
    ]
    with using(current()._replace(names=read_names(every))):
        return draw_speedups(panels, len(panels))


def compose_page(request: Request, folder: Path) -> str:
    """Return the page, with the challenges, finalists and controls that are stored in a folder."""
    every = tabulate_baselines(request._replace(clusters=[*request.benchmark.clusters]))
    names = read_names(every)
    parts = ["# The benchmark's baselines\n", f"![Speed-up of 16 workers over one]({FIGURE})\n", f"{STANDINGS}\n"]
    if unchallenged := [workload for workload in request.workloads if not locate_outcome(folder, workload).exists()]:
        parts.append(
            f"**The baselines of {join_names(unchallenged)} have not been challenged,** so their order may fall.\n"
        )
    for name, cluster in product(request.workloads, request.clusters):
        leaders = describe_leaders(every[(every["workload"] == name) & (every["cluster"] == cluster)], names)
        parts += [f"**{name}, {cluster}**\n", "".join(f"- {statement}\n" for statement in leaders)]
    parts += _describe_challenge(request, folder, names)
    parts += ["## Speed-ups\n", f"{describe_legend(every)}\n", describe_marks(every).replace("*", r"\*") + "\n"]
    for workload, rows in every.groupby("workload", sort=False):
        parts.append(f"### {workload}\n")
        for section in list_tables(rows):
            parts += [f"{section.title}.\n", render(section.table, "markdown")]
        caveats = list_details(list_caveats([collect_findings(rows)], names))
        parts += [f"{paragraph}\n" for paragraph in (*caveats, *describe_regimes(rows))]
        parts += _describe_finalists(pd.DataFrame(read_rows(locate_finalists(folder, str(workload)))), names)
    parts += _describe_calibration(request, names)
    parts += _describe_controls(pd.DataFrame(read_rows(locate_controls(folder))), names)
    return "\n".join(parts)


def _describe_challenge(request: Request, folder: Path, names: Names) -> Iterator[str]:
    paths = {workload: locate_outcome(folder, workload) for workload in request.workloads}
    outcomes = [{"workload": key, **row} for key, path in paths.items() if path.exists() for row in read_rows(path)]
    if not outcomes:
        return
    yield "## Challenge\n"
    rows = pd.DataFrame([_describe_outcome(outcome, names) for outcome in outcomes])
    yield (
        f"[A wide random search]({REFERENCE}#challenge) tried to beat each leader and runner-up, and one worker. "
        "Each then tried what had won for the others. This "
        f"replaced **{(rows['replaced'] == 'yes').sum()} of these {len(rows)} baselines**, with a setting that is at "
        f"least {REPLACES} times as fast on fresh seeds under some condition. A dash means that no trial was fast "
        "enough to be trained on those seeds.\n"
    )
    yield render(rows, "markdown")
    if unvaried := sorted({key for outcome in outcomes for key in outcome["unvaried"]}):
        yield f"The challenge left {', '.join(f'`{key}`' for key in unvaried)} at the default.\n"


def _describe_outcome(outcome: Row, names: Names) -> Row:
    best = max(outcome["challengers"], key=lambda challenger: challenger["gain"], default=None)
    is_replaced = best is not None and best["gain"] >= REPLACES
    return {
        "workload": outcome["workload"],
        "optimizer": name_method(names, outcome["optimizer"], in_sentence=False),
        "its trials": outcome["had"],
        "challenging trials": outcome["trials"],
        "largest gain": f"{best['gain']:.2f}" if best else "–",
        "replaced": "yes" if is_replaced else "no",
        "by": best["setting"] if best and is_replaced else "",
    }


def _name_column(table: pd.DataFrame, column: str, names: Names) -> pd.DataFrame:
    return table.assign(**{column: [name_method(names, label, in_sentence=False) for label in table[column]]})


def _describe_finalists(finalists: pd.DataFrame, names: Names) -> Iterator[str]:
    errors = np.abs(finalists["trained"] / finalists["retimed"] - 1)
    yield (
        f"**Finalists**, trained under these conditions on fresh seeds, differ from their re-timed times by a "
        f"median of {errors.median():.0%}, and by {errors.max():.0%} at most. Times are in steps.\n"
    )
    shown = _name_column(finalists, "optimizer", names).assign(ratio=finalists["ratio"].map("{:g}".format))
    yield render(shown, "markdown", {"retimed": "re-timed"})


def _describe_calibration(request: Request, names: Names) -> Iterator[str]:
    baselines = schedule.read_baselines(request)
    (grid,) = answer.list_grids(request, baselines)
    yield "## Tests of the verdict\n"
    yield "**Leave one out.** Each baseline is entered as new against the others. Cells have gain and verdict.\n"
    yield render(_name_column(calibration.tabulate_left_out(baselines, grid), "left out", names), "markdown")
    yield (
        "**The smallest gain that is detected.** The stored runs of each class's leader are sped up by a factor, and "
        "entered against all baselines. They are called faster from the factor in the fourth column. The last column "
        "is the detectable gain over the best baselines, as a median of the runs above.\n"
    )
    yield render(_name_column(calibration.tabulate_power(baselines, grid), "leader", names), "markdown")
    against_all = [*calibration.list_false_alarms(baselines, grid, head_to_head=False)]
    head_to_head = [*calibration.list_false_alarms(baselines, grid, head_to_head=True)]
    if against_all:
        yield (
            "**False positives.** One search of a baseline is entered as a copy against the other search, on each "
            f"workload and on all together. Of {len(against_all)} such copies, {sum(against_all)} are called faster in "
            f"any class. Against their original alone, which is the stricter test, {sum(head_to_head)} are. The copies "
            "share their runs, so they are not independent trials.\n"
        )


def _describe_controls(controls: pd.DataFrame, names: Names) -> Iterator[str]:
    yield "## Controls\n"
    yield (
        "Each control has one search on the first workload. Its score over the baseline that it wraps is the geometric "
        "mean of its gains in the default conditions. The three placebos must stay within the allowance, a factor "
        f"of {TOLERANCE:g}, below which six runs never win. A second gradient must cost time, and int8 must gain at "
        "ratios from 30 on.\n"
    )
    shown = controls.assign(passed=controls["passed"].map({True: "yes", False: "no"}))
    yield render(_name_column(shown, "baseline", names), "markdown")

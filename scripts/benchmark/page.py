"""The page with the packaged benchmark's tables and controls, and the README's figure."""

import json
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pandas as pd

from distopt.report.benchmark import LEGEND, MARKS, list_tables
from distopt.report.figures.benchmark import draw_speedups
from distopt.report.figures.literal import Figure
from distopt.report.table import render
from distopt.search.benchmark import answer, schedule
from distopt.search.benchmark.answer import Answer
from distopt.search.benchmark.request import Request

TITLES = {"mnist": "MNIST, non-IID; equally fast workers", "text": "text, IID; equally fast workers"}
SHOWN = ("synchronous", "diloco", "scaffold", "sgp", "adag")  # in the README's figure


def compute_answers(request: Request) -> list[Answer]:
    """Return the answers of the stored baselines."""
    return answer.compute_answers(request, schedule.read_baselines(request))


def draw_overview(request: Request) -> Figure:
    """Draw a panel per workload on the first cluster, with a few methods."""
    answers = compute_answers(request._replace(clusters=request.clusters[:1]))
    panels = [
        (TITLES[workload], rows[rows["optimizer"].isin(SHOWN)])
        for workload, each in zip(request.workloads, answers, strict=True)
        for _, rows in answer.list_panels(each)
    ]
    return draw_speedups(panels, len(panels))


def compose_page(request: Request, folder: Path) -> str:
    """Return the page, with the controls that are stored in a folder."""
    parts = [
        "# The benchmark's baselines\n",
        f"{LEGEND} [The reference](../../docs/reference/benchmark.md) has the protocol.\n",
        MARKS.replace("*", r"\*") + "\n",
    ]
    for result in compute_answers(request._replace(clusters=[*request.benchmark.clusters])):
        parts += [f"## {result.workload}\n", " ".join(answer.list_notes(result)) + "\n"]
        for title, table in list_tables(result.rows):
            parts += [f"{title}.\n", render(table, "markdown")]
        parts += _describe_controls(json.loads((folder / f"controls-{result.workload}.json").read_text("utf-8")))
    return "\n".join(parts)


def _describe_controls(controls: dict[str, list[dict[str, object]]]) -> Iterator[str]:
    finalists, copies = pd.DataFrame(controls["finalists"]), pd.DataFrame(controls["users_file"])
    errors = np.abs(finalists["trained"] / finalists["retimed"] - 1)
    yield (
        f"**Finalists**, trained under these conditions on fresh seeds, differ from their re-timed times by a "
        f"median of {errors.median():.0%}, and by {errors.max():.0%} at most. Times are in steps.\n"
    )
    yield render(finalists.assign(ratio=finalists["ratio"].map("{:g}".format)), "markdown", {"retimed": "re-timed"})
    factors = copies[["from_file", "stored"]].max(axis=1) / copies[["from_file", "stored"]].min(axis=1)
    yield (
        f"**Local SGD from a file**, entered as a user's method with one search, differs from the stored "
        f"`averaging` by a factor of {factors.median():.2f} in the median condition, "
        f"and by {factors.max():.2f} at most.\n"
    )

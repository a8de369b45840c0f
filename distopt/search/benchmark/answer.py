"""The answer of a benchmark: its tables as readers see them, what limits them, and its files."""

import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from distopt.report.figures import plots
from distopt.report.figures.benchmark import draw_speedups
from distopt.report.table import records
from distopt.report.tuning.names import tell_apart
from distopt.search.advice.baseline import LABEL
from distopt.search.advice.speedups import SPEEDUP
from distopt.search.benchmark import speedups
from distopt.search.benchmark.request import Request
from distopt.search.benchmark.stored import TRAINED, Problem, Searched
from distopt.system.files.atomic import write_atomically

NAME = "benchmark"  # of its files
LEGEND = (
    "Speed-up over one tuned worker by exchange time / step time: the median over fresh seeds [95 % interval], with "
    "each method at its best window. Times are simulated, and re-timed from learning curves unless marked."
)
MARKS = "* trained under that condition, since the setting cannot be re-timed; –: the target is missed."


class Answer(NamedTuple):
    """The results on one workload."""

    workload: str
    problem: Problem
    rows: pd.DataFrame  # for the targets that were asked for, or else the benchmark's
    easier: Sequence[pd.DataFrame]  # for each of some easier targets, unless the user has given one


def compute_answer(request: Request, workload: str, baselines: Sequence[Searched], yours: Sequence[Searched]) -> Answer:
    """Return the answer for a workload, on which one worker has been searched."""
    baselines = _label_searches(baselines)
    yours = _label_searches(yours, taken=[searched.optimizer for searched in baselines])
    searches = [searched for searched in (*baselines, *yours) if searched.workload == workload]
    problem = searches[0].problem

    def tabulate(target: float) -> pd.DataFrame:
        rows = speedups.tabulate_speedups(searches, request.clusters, request.benchmark.ratios, target)
        return rows.assign(baseline=~rows["optimizer"].isin([searched.optimizer for searched in yours]))

    rows = pd.concat([*map(tabulate, request.targets or [problem.target])], ignore_index=True)
    easier = [] if request.targets else speedups.list_easier_targets(searches)
    return Answer(workload, problem, rows, [*map(tabulate, easier)])


def _label_searches(searches: Sequence[Searched], taken: Sequence[str] = ()) -> list[Searched]:
    """Return searches whose labels are equal only for one method, and are none of the baselines' `taken` ones."""
    labels = tell_apart([(searched.optimizer, searched.choice) for searched in searches])
    labels = [f"{label} (yours)" if label in taken else label for label in labels]
    return [searched._replace(optimizer=label) for searched, label in zip(searches, labels, strict=True)]


def describe_goal(problem: Problem, target: float) -> str:
    """Return a target in words."""
    return f"{problem.metric} {'<=' if problem.better == 'lower' else '>='} {target:g}"


def list_tables(answer: Answer) -> Iterator[tuple[str, pd.DataFrame]]:
    """Yield a title and a table for each target and cluster, with a column per ratio; the best methods come first."""
    problem = answer.problem
    for (_, cluster), rows in answer.rows.groupby(["target", "cluster"], sort=False):
        is_alone = rows["optimizer"] == LABEL
        steps = rows["steps"][is_alone].iloc[0]
        unit = f"one worker takes the time of {steps:,.0f} steps" if np.isfinite(steps) else "one worker misses it"
        title = f"{answer.workload}, {cluster}: {describe_goal(problem, rows['target'].iloc[0])}; {unit}"
        if (rows := rows[~is_alone]).empty:
            yield title, rows[["optimizer"]]
            continue
        order = np.log(rows["steps"]).groupby(rows["optimizer"], sort=False).mean().sort_values(kind="stable").index
        cells = rows.assign(cell=[*map(_spell_cell, rows.to_dict("records"))], ratio=rows["ratio"].map("{:g}".format))
        table = cells.pivot(index="optimizer", columns="ratio", values="cell").loc[order, cells["ratio"].unique()]
        yield title, table.rename_axis(columns=None).reset_index()


def _spell_cell(row: dict[Any, Any]) -> str:
    if not row[SPEEDUP] > 0:
        return "–"
    text = _spell_number(row[SPEEDUP])
    if not np.isnan(row[f"{SPEEDUP}_low"]):
        text += f" [{_spell_number(row[f'{SPEEDUP}_low'])}, {_spell_number(row[f'{SPEEDUP}_high'])}]"
    return f"{text}*" if row["basis"] == TRAINED else text


def _spell_number(number: float) -> str:
    """Return two digits, which is all that the intervals allow."""
    if np.isinf(number):
        return "∞"
    return f"{number:.0f}" if number >= 9.95 or not number else f"{number:.1f}" if number >= 0.995 else f"{number:.2f}"


def list_notes(answer: Answer) -> list[str]:
    """Return what a workload's tables mean, and whether their order depends on the target."""
    problem = answer.problem
    notes = [f"{answer.workload}: {problem.workers} workers, and a model of {problem.parameters:,} parameters."]
    if answer.easier:
        notes.append(speedups.describe_order(answer.rows, answer.easier))
        notes.append(f"`workload={answer.workload} target={answer.easier[0]['target'][0]:g}` shows such a table.")
    return notes


def list_records(answers: Sequence[Answer]) -> list[dict[str, Any]]:
    """Return the rows as JSON objects; under `targets`, each has its speed-ups at the easier ones."""
    rows = []
    for answer in answers:
        easier = [records(table[["target", SPEEDUP, f"{SPEEDUP}_low", f"{SPEEDUP}_high"]]) for table in answer.easier]
        rows += [row | {"targets": [table[i] for table in easier]} for i, row in enumerate(records(answer.rows))]
    return rows


def write_answers(request: Request, answers: Sequence[Answer]) -> dict[str, Path]:
    """Write the rows and the figure into the output folder; return the files by what they are."""
    request.output.mkdir(parents=True, exist_ok=True)
    data = request.output / f"{NAME}.json"
    write_atomically(data, json.dumps(list_records(answers), indent=1).encode())
    panels = [
        (title, rows)
        for cluster in request.clusters
        for answer in answers
        for title, rows in list_panels(answer)
        if rows["cluster"].iloc[0] == cluster
    ]
    columns = len(panels) // len(request.clusters)
    caption = f"benchmark {request.benchmark.name}, version {request.benchmark.version}"
    if not panels:
        return {"data": data}
    files = plots.write({NAME: lambda: draw_speedups(panels, columns, caption)}, request.output)
    return {"figure": min(files, key=lambda path: path.suffix != ".png"), "data": data}


def list_panels(answer: Answer) -> list[tuple[str, pd.DataFrame]]:
    """Return the title and the rows of a figure's panel for each cluster and target, without one worker."""
    rows = answer.rows[answer.rows["optimizer"] != LABEL]
    return [
        (f"{answer.workload}, {cluster}: {describe_goal(answer.problem, group['target'].iloc[0])}", group)
        for (cluster, _), group in rows.groupby(["cluster", "target"], sort=False)
    ]

"""The rows of `benchmark.json` as readers see them: a verdict on each of the user's methods, and tables."""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from distopt.errors import ResultsError
from distopt.report.benchmark_verdict import describe_verdict
from distopt.report.regime import describe_rounds, describe_step_saving
from distopt.system.files.generated import GeneratedFile
from distopt.system.files.untrusted import BROKEN, read_text, reason

NAME = "benchmark"  # of its files
ONE_WORKER_LABEL = "one worker"
RETIMED, TRAINED = "re-timed", "trained"
LEGEND = (
    "Speed-up over one tuned worker by exchange time / step time: the median over fresh seeds [95 % interval], with "
    "each method at its best window. Times are simulated, and re-timed from learning curves unless marked."
)
MARKS = "* trained under that condition, since the setting cannot be re-timed; –: the target is missed."
GAINS = "Gain by exchange time / step time: the time of the rival there over the method's, paired by seed"
#: beginnings of the names of the columns with numbers
NUMBERS = ("ratio", "target", "step", "rounds", "speedup", "gain", "score", "detectable", "class_")
BASELINE_COLUMNS = ("best_baseline", "strongest_baseline", "compressing_baseline")
Table = tuple[str, pd.DataFrame]  # with its title
ROWS_FILE = GeneratedFile(f"{NAME}.json", r'\[\n \{\n  "optimizer": .*\n  "speedup_low": ')


def read_rows(path: Path) -> pd.DataFrame:
    """Return the rows of a `benchmark.json`; raises ResultsError."""
    try:
        rows = pd.DataFrame(json.loads(read_text(path))).drop(columns="targets")
        rows = rows.astype({column: float for column in rows if str(column).startswith(NUMBERS)})
        if "goal" not in rows:  # release 0.5 wrote neither goals nor verdicts
            rows = rows.assign(goal=rows["target"].map("target {:g}".format), gain=np.nan)
        elif "links" not in rows:
            rows = _add_single_class(rows)
        if "inner" not in rows:  # which releases before 0.8 did not write
            rows = rows.assign(inner="", missing_windows=None, compressing_baseline=None)
        [*list_verdicts(rows), *list_tables(rows), *describe_regimes(rows)]
    except BROKEN as error:
        raise ResultsError(f"{path}: cannot be read ({reason(error)}); repeat the benchmark command") from None
    return rows


def _add_single_class(rows: pd.DataFrame) -> pd.DataFrame:
    """Return the rows of release 0.6, which gave one verdict for all links, with today's columns."""
    of_class = rows[["score", "score_low", "score_high", "detectable"]].add_prefix("class_")
    unknown = dict.fromkeys(("strongest_baseline", "gain_over_synchronous", "gain_over_synchronous_low"), np.nan)
    return rows.join(of_class).assign(links="all", provisional=False, **unknown)


def shorten_label(label: str) -> str:
    """Return a method's label without the groups of its own settings and of its compression's."""
    return re.sub(r" (optimizer|compression@compression)\.", " ", label)


def list_verdicts(rows: pd.DataFrame) -> Iterator[tuple[list[str], Table]]:
    """Yield the lines on each method of the user's, for each target that was asked for, and its gains."""
    judged = rows[rows["gain"].notna()]
    number_of_target = judged.groupby(["optimizer", "workload", "cluster", "ratio"]).cumcount()
    for (label, _), duels in judged.groupby(["optimizer", number_of_target], sort=False):
        name = shorten_label(str(label)) + (f", {duels['goal'].iloc[0]}" if number_of_target.any() else "")
        cells = duels.assign(condition=duels["workload"] + ", " + duels["cluster"])
        labels = {column: duels[column].map(shorten_label, na_action="ignore") for column in BASELINE_COLUMNS}
        lines = describe_verdict(name, duels.assign(**labels))
        yield lines, (f"{GAINS}.", _pivot_cells(cells, "condition", "gain"))


def describe_regimes(rows: pd.DataFrame) -> Iterator[str]:
    """Yield a paragraph on the regime of each workload and target."""
    for (workload, goal), group in rows.groupby(["workload", "goal"], sort=False):
        methods = group[group["optimizer"] != ONE_WORKER_LABEL]
        sentences = describe_rounds(methods.assign(optimizer=methods["optimizer"].map(shorten_label)))
        if "step_saving" in group:  # which releases before 0.7 did not write
            sentences.insert(0, describe_step_saving(group["step_saving"].iloc[0], group["workers"].iloc[0]))
        yield " ".join([f"{workload}, {goal}.", *sentences])


def list_tables(rows: pd.DataFrame) -> Iterator[Table]:
    """Yield the speed-ups for each workload, target and cluster, with a column per ratio and the best first."""
    for (workload, goal, cluster), group in rows.groupby(["workload", "goal", "cluster"], sort=False):
        is_alone = group["optimizer"] == ONE_WORKER_LABEL
        steps = group["steps"][is_alone].iloc[0]
        unit = f"one worker takes the time of {steps:,.0f} steps" if np.isfinite(steps) else "one worker misses it"
        title = f"{workload}, {cluster}: {goal}; {unit}"
        if (methods := group[~is_alone]).empty:
            yield title, methods[["optimizer"]]
            continue
        slowness = np.log(methods["steps"]).groupby(methods["optimizer"], sort=False).transform("mean")
        ranked = methods.loc[slowness.sort_values(kind="stable").index]
        table = _pivot_cells(ranked, "optimizer", "speedup")
        yield title, table.assign(optimizer=table["optimizer"].map(shorten_label))


def _pivot_cells(rows: pd.DataFrame, index: str, column: str) -> pd.DataFrame:
    """Return a column as text, with a line for each value of `index` in their order, and a column per ratio."""
    cells = rows.assign(cell=[_spell_cell(row, column) for row in rows.to_dict("records")])
    table = cells.pivot(index=index, columns="ratio", values="cell").loc[cells[index].unique()]
    return table.rename(columns="{:g}".format).rename_axis(columns=None).reset_index()


def _spell_cell(row: Mapping[Any, Any], column: str) -> str:
    if not row[column] > 0:
        return "–"
    return _spell_interval(row, column) + ("*" if row["basis"] == TRAINED else "")


def _spell_interval(row: Mapping[Any, Any], column: str) -> str:
    numbers = (row[f"{column}{end}"] for end in ("", "_low", "_high"))
    value, low, high = map(_spell_number, numbers)
    return value if np.isnan(row[f"{column}_low"]) else f"{value} [{low}, {high}]"


def _spell_number(number: float) -> str:
    """Return two digits, which is all that the intervals allow."""
    if np.isinf(number):
        return "∞"
    return f"{number:.0f}" if number >= 9.95 or not number else f"{number:.1f}" if number >= 0.995 else f"{number:.2f}"

"""The rows of `benchmark.json` as readers see them: a verdict on each of the user's methods, and tables."""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from distopt.errors import ResultsError, listed
from distopt.metrics.gains import UNDECIDED
from distopt.records import AVERAGE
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
GAINS = "Gain by exchange time / step time: the time of the best baseline there over the method's, paired by seed"
NOT_AVERAGED = (
    "This benchmark does not score averaged weights, so a method gains merely by averaging its own, or by decaying "
    "its learning rate."
)
NUMBERS = ("ratio", "target", "steps", "speedup", "gain", "score", "detectable")  # beginnings of the names of columns
Table = tuple[str, pd.DataFrame]  # with its title
ROWS_FILE = GeneratedFile(f"{NAME}.json", r'\[\n \{\n  "optimizer": .*\n  "speedup_low": ')


def read_rows(path: Path) -> pd.DataFrame:
    """Return the rows of a `benchmark.json`; raises ResultsError."""
    try:
        rows = pd.DataFrame(json.loads(read_text(path))).drop(columns="targets")
        rows = rows.astype({column: float for column in rows if str(column).startswith(NUMBERS)})
        if "goal" not in rows:  # release 0.5 wrote neither goals nor verdicts
            rows = rows.assign(goal=rows["target"].map("target {:g}".format), gain=np.nan)
        [*list_verdicts(rows), *list_tables(rows)]
    except BROKEN as error:
        raise ResultsError(f"{path}: cannot be read ({reason(error)}); repeat the benchmark command") from None
    return rows


def shorten_label(label: str) -> str:
    """Return a method's label without the groups of its own settings and of its compression's."""
    return re.sub(r" (optimizer|compression@compression)\.", " ", label)


def list_verdicts(rows: pd.DataFrame) -> Iterator[tuple[list[str], Table]]:
    """Yield the sentences on each method of the user's, for each target that was asked for, and its gains."""
    judged = rows[rows["gain"].notna()]
    number_of_target = judged.groupby(["optimizer", "workload", "cluster", "ratio"]).cumcount()
    for (label, _), duels in judged.groupby(["optimizer", number_of_target], sort=False):
        name = shorten_label(str(label)) + (f", {duels['goal'].iloc[0]}" if number_of_target.any() else "")
        cells = duels.assign(condition=duels["workload"] + ", " + duels["cluster"])
        yield [*_describe_verdict(name, duels)], (f"{GAINS}.", _pivot_cells(cells, "condition", "gain"))


def _describe_verdict(name: str, duels: pd.DataFrame) -> Iterator[str]:
    first = duels.to_dict("records")[0]
    if pd.isna(first["verdict"]):
        yield f"{name}: no verdict, since its inner optimizer is not that of the baselines, and may explain any gain."
        return
    conditions = "1 condition" if len(duels) == 1 else f"{len(duels)} conditions"
    against = "against the best baselines" if first["verdict"] == UNDECIDED else "than the best baselines"
    score = _spell_interval(first, "score", decimals=2)
    yield f"{name}: {first['verdict']} {against}."
    yield f"Its score is {score}, the geometric mean of its gains in {conditions}."
    if misses := int((duels["gain"] == 0).sum()):
        yield f"It misses the target in {misses} of them."
    elif np.isnan(first["detectable"]):
        yield "An interval needs at least two runs; raise final_seeds or searches in the benchmark's file."
    else:
        yield f"{_describe_leads(duels)} The smallest score that these runs detect is {first['detectable']:.2f}."
    if first["score_uncompressed"] != first["score"]:
        uncompressed = _spell_interval(first, "score_uncompressed", decimals=2)
        yield f"Against the best baselines that do not compress, its score is {uncompressed}."
    if not duels["goal"].str.startswith(AVERAGE).all():
        yield NOT_AVERAGED


def _describe_leads(duels: pd.DataFrame) -> str:
    leads = duels[duels["gain_low"] > 1].groupby(["workload", "cluster"], sort=False)["ratio"]
    places = [f"{', '.join(map(str, key))} at ratio {listed(ratios.map('{:g}'.format))}" for key, ratios in leads]
    return f"It leads significantly on {'; '.join(places)}." if places else "It leads significantly in no condition."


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


def _spell_interval(row: Mapping[Any, Any], column: str, decimals: int | None = None) -> str:
    numbers = (row[f"{column}{end}"] for end in ("", "_low", "_high"))
    value, low, high = (f"{number:.{decimals}f}" if decimals else _spell_number(number) for number in numbers)
    return value if np.isnan(row[f"{column}_low"]) else f"{value} [{low}, {high}]"


def _spell_number(number: float) -> str:
    """Return two digits, which is all that the intervals allow."""
    if np.isinf(number):
        return "∞"
    return f"{number:.0f}" if number >= 9.95 or not number else f"{number:.1f}" if number >= 0.995 else f"{number:.2f}"

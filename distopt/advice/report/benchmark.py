"""The rows of `benchmark.json` as readers see them: a verdict on each of the user's methods, and tables."""

import json
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from distopt.advice.benchmark_analysis.searches import TRAINED
from distopt.advice.benchmark_analysis.standings import audit_rows, rank_overall, rank_ratios
from distopt.advice.report.benchmark_verdict import describe_verdict, list_settings
from distopt.analysis.labels import Label
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.analysis.standings import Standings
from distopt.errors import ResultsError
from distopt.migrations.benchmarks import upgrade_row
from distopt.report.answer.statements import describe_top
from distopt.report.labels import Names, index_titles
from distopt.report.regime import describe_rounds, describe_step_saving
from distopt.report.table import records, render, told
from distopt.schema.titles import TITLED, Title
from distopt.system.files import formats
from distopt.system.files.untrusted import BROKEN, read_text, reason

NAME = "benchmark"  # of its files
TABLE_WIDTH = 130  # without a terminal; six ratios fit with their intervals
LEGEND = (
    "Speed-up over one tuned worker by exchange time / step time: the median over fresh seeds{interval}, with "
    "each method at its best window. Times are simulated, and re-timed from learning curves unless marked."
)
MARKS = "* trained under that condition, since the setting cannot be re-timed; –: the target is missed."
CHALLENGER_MARK = "† with a challenger: a setting from a wider, random search, which replaced that of the baseline."
GAINS = "gain (the rival's time over its own) by exchange time / step time"
#: beginnings of the names of the columns with numbers
NUMBERS = ("ratio", "target", "step", "rounds", "speedup", "gain", "score", "detectable", "class_")


class Section(NamedTuple):
    """A table, and what follows from it."""

    title: str
    table: pd.DataFrame
    statements: Sequence[str] = ()
    settings: Sequence[tuple[str, str]] = ()  # a title and a command

    def fit(self, width: int | None) -> "Section":
        """Return the section without intervals if they would break its table into blocks on a terminal."""
        if "\n\n" not in render(self.table, "table", width=width, overhang=True):
            return self
        medians = {ratio: self.table[ratio].str.replace(r" \[.*\]", "", regex=True) for ratio in self.table.columns[1:]}
        return self._replace(title=f"{self.title} (intervals are in the report)", table=self.table.assign(**medians))


def read_rows(path: Path) -> pd.DataFrame:
    """Return the rows of a `benchmark.json`; raises ResultsError."""
    try:
        stored = json.loads(read_text(path))
        for row in stored:
            formats.require_known("benchmark", row.pop("format", None), path)
        rows = pd.DataFrame([upgrade_row(row) for row in stored])
        rows = rows.astype(
            {column: float for column in rows.columns.drop("targets") if str(column).startswith(NUMBERS)}
        )
        [*list_verdicts(rows), *list_tables(rows), *describe_regimes(rows), collect_findings(rows)]
    except BROKEN as error:
        raise ResultsError(f"{path}: cannot be read ({reason(error)}); repeat the benchmark command") from None
    return rows


def shorten_label(label: Label) -> Label:
    """Return a method's label without the groups of its own settings and of its compression's."""
    names = {name: name.removeprefix("optimizer.").removeprefix("compression@compression.") for name in label.settings}
    return Label(label.optimizer, label.settings, names, label.remark)


def index_short_labels(rows: pd.DataFrame) -> dict[str, Label]:
    """Return the short label of each method, by its key in the rows."""
    return {
        key: shorten_label(Label.from_json(fields))
        for key, fields in zip(rows["optimizer"], rows["label"], strict=True)
    }


def list_records(rows: pd.DataFrame) -> list[dict[str, Any]]:
    """Return the rows as JSON objects."""
    targets = [[{key: told(value) for key, value in each.items()} for each in row] for row in rows["targets"]]
    return [
        row | {"targets": own, "label": label, "format": formats.VERSIONS["benchmark"]}
        for row, own, label in zip(records(rows.drop(columns="label")), targets, rows["label"], strict=True)
    ]


def read_names(rows: pd.DataFrame) -> Names:
    """Return the names of the methods; rows have a `title` only if one of the user's declares it."""
    labels, titled = index_short_labels(rows), rows.reindex(columns=["optimizer", "title"]).dropna()
    variants = {
        tuple(labels[key].replace_optimizer("").words): Title(variant, TITLED)
        for key, variant in rows.reindex(columns=["optimizer", "variant"]).dropna().to_numpy()
    }
    own_titles = index_titles({labels[key]: title for key, title in titled.to_numpy()})
    return Names(own_titles=own_titles, variants=variants, known=labels)


def describe_legend(rows: pd.DataFrame) -> str:
    """Return what the tables show, and which baselines they have."""
    interval = " [95 % interval]" if rows["speedup_low"].notna().any() else ""
    return f"{LEGEND.format(interval=interval)} The baselines are those of {rows['benchmark'].iloc[0]}."


def describe_marks(rows: pd.DataFrame) -> str:
    """Return what the signs in the tables mean."""
    return f"{MARKS} {CHALLENGER_MARK}" if rows["challenger"].any() else MARKS


def name_method(names: Names, label: Any, *, in_sentence: bool = True) -> str:
    """Return what people read for a method's label."""
    return names.name_contender(label, in_sentence=in_sentence)


def collect_findings(rows: pd.DataFrame) -> Standings:
    """Return the standings over all conditions, with the findings from which caveats are made."""
    return rank_overall(rows).add_findings(audit_rows(rows))


def list_verdicts(rows: pd.DataFrame) -> Iterator[Section]:
    """Yield the gains of each method of the user's and the verdict on it, for each target that was asked for."""
    judged, names = rows[rows["gain"].notna()], read_names(rows)
    number_of_target = judged.groupby(["optimizer", "workload", "cluster", "ratio"]).cumcount()
    for (label, _), duels in judged.groupby(["optimizer", number_of_target], sort=False):
        name = name_method(names, label, in_sentence=False)
        name += f", {duels['goal'].iloc[0]}" if number_of_target.any() else ""
        table = _pivot_cells(duels.assign(condition=duels["workload"] + ", " + duels["cluster"]), "condition", "gain")
        rivals = {
            key: duels[key].map(partial(name_method, names), na_action="ignore")
            for key in ("best_baseline", "strongest_baseline")
        }
        yield Section(
            f"{name}: {GAINS}", table, describe_verdict(name, duels.assign(**rivals)), [*list_settings(duels)]
        )


def describe_regimes(rows: pd.DataFrame) -> Iterator[str]:
    """Yield a paragraph on the regime of each workload and target."""
    name = partial(name_method, read_names(rows))
    for (workload, goal), group in rows.groupby(["workload", "goal"], sort=False):
        methods = group[group["optimizer"] != ONE_WORKER_LABEL]
        sentences = describe_rounds(methods.assign(optimizer=methods["optimizer"].map(name)))
        if group["workers"].notna().all():
            sentences.insert(0, describe_step_saving(group["step_saving"].iloc[0], group["workers"].iloc[0]))
        yield " ".join([f"{workload}, {goal}.", *sentences])


def list_tables(rows: pd.DataFrame) -> Iterator[Section]:
    """Yield the speed-ups for each workload, target and cluster, with a column per ratio and the best first."""
    names = read_names(rows)
    for (workload, goal, cluster), group in rows.groupby(["workload", "goal", "cluster"], sort=False):
        is_alone = group["optimizer"] == ONE_WORKER_LABEL
        steps = group["steps"][is_alone].iloc[0]
        unit = f"one worker takes the time of {steps:,.0f} steps" if np.isfinite(steps) else "one worker misses it"
        workers = f", {group['workers'].iloc[0]} workers" if group["workers"].notna().all() else ""
        title = f"{workload}, {cluster}{workers}: {goal}; {unit}"
        if (methods := group[~is_alone]).empty:
            yield Section(title, methods[["optimizer"]])
            continue
        order = [place.name for place in rank_overall(methods).places]
        table = _pivot_cells(methods.set_index("optimizer").loc[order].reset_index(), "optimizer", "speedup")
        table["optimizer"] = [name_method(names, label, in_sentence=False) for label in order]
        yield Section(title, table, describe_leaders(group, names))


def describe_leaders(rows: pd.DataFrame, names: Names) -> list[str]:
    """Return who leads and who is level or open, for each range of ratios, from the rows of one table."""
    by_ratio = rank_ratios(rows)
    statements = []
    for sentences, group in groupby(by_ratio, lambda standings: describe_top(standings, names)):
        first, *others = (standings.workload for standings in group)
        ratios = f"Ratios {first} to {others[-1]}" if others else f"Ratio {first}"
        if sentences:
            statements.append(f"{ratios}: {'. '.join(sentences)}.")
    return statements


def _pivot_cells(rows: pd.DataFrame, index: str, column: str) -> pd.DataFrame:
    """Return a column as text, with a line for each value of `index` in their order, and a column per ratio."""
    cells = rows.assign(cell=[_spell_cell(row, column) for row in rows.to_dict("records")])
    table = cells.pivot(index=index, columns="ratio", values="cell").loc[cells[index].unique()]
    return table.rename(columns="{:g}".format).rename_axis(columns=None).reset_index()


def _spell_cell(row: Mapping[Any, Any], column: str) -> str:
    if not row[column] > 0:
        return "–"
    return _spell_interval(row, column) + "*" * (row["basis"] == TRAINED) + "†" * row["challenger"]


def _spell_interval(row: Mapping[Any, Any], column: str) -> str:
    numbers = (row[f"{column}{end}"] for end in ("", "_low", "_high"))
    value, low, high = map(_spell_number, numbers)
    return value if np.isnan(row[f"{column}_low"]) else f"{value} [{low}, {high}]"


def _spell_number(number: float) -> str:
    """Return two digits, which is all that the intervals allow."""
    if np.isinf(number):
        return "∞"
    return f"{number:.0f}" if number >= 9.95 or not number else f"{number:.1f}" if number >= 0.995 else f"{number:.2f}"

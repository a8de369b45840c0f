"""`distopt compare`: tables over runs."""

import argparse
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from distopt.commands import add_labels, add_measure, add_runs, best, gathered, remarks, skipped, titled
from distopt.errors import ResultsError
from distopt.records import FINISHED
from distopt.schema.costs import COSTS, TIME
from distopt.system.files.generated import GeneratedFile
from distopt.system.terminal import printable, say

if TYPE_CHECKING:
    from collections.abc import Sequence

    import pandas as pd

    from distopt.analysis.comparison.grouping import Group
    from distopt.report.comparison.compare import Comparison
    from distopt.report.labels import Names

HELP = "compare runs: convergence, efficiency, staleness and cost of each configuration in a table"

APART = "consensus_distance_final"
HEADED = ("group", "metric", "better", "target", "reference")  # columns that are shown in the heading of a group
MAIN = (
    "configuration",
    "seeds",
    "runs",
    "status",
    "health",
    "final",
    "time_to_target_s",
    "time_to_hold_s",
    "success_rate",
    "hold_rate",
    "te_area",
    "difference",
    "verdict",
    "useful_share",
    APART,
)
CSV_TABLE = GeneratedFile("comparison.csv", "group,configuration,seeds,runs,status,metric,better,final,final_low,")
MARKDOWN_TABLE = GeneratedFile(
    "comparison.md",
    r"(?!#|.*\n#)"  # no heading
    r".*\n\n\| configuration \| n \|[^\n]*\n\|:---\|---:\|[^\n]*\n(\|[^\n]*\n)+"  # the last table
    r"(\n+(warning|note|[^\n]*winner): [^\n]*)*\n?\Z",  # and nothing after it but a tuning's audit
)
TIMED = ("configuration", "seeds", "status", "time_to_target_s", "slowdown", "success_rate")  # of a tuning
UNTIMED = ("configuration", "seeds", "status", "final", "difference", "verdict")
ABOUT = {
    "profile": [
        "performance profile of the cost to hold the target, over the workloads that all optimizers ran on",
        "score: area under the profile up to 4 times the least",
    ],
    "sensitivity": [
        "fraction of the grid of swept hyperparameters whose final value is within X of the best on its workload",
        "X is relative to the error of a score such as accuracy, and at least two standard deviations of the best",
    ],
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    add_runs(parser, "efficiency is")
    add_measure(parser)
    parser.add_argument(
        "--table",
        choices=("configurations", "best", *ABOUT),
        default="configurations",
        help="a row per configuration (default); best: for a paper, a row per contender at its best setting and a"
        " column per workload, with final values or with --target times; performance profile over workloads;"
        " sensitivity to the swept hyperparameters",
    )
    parser.add_argument(
        "--all", action="store_true", help="all columns, with costs and settings; csv and json always have them"
    )
    parser.add_argument(
        "--format", choices=("table", "csv", "markdown", "latex", "json"), default="table", help="default: table"
    )
    parser.add_argument(
        "--columns", metavar="A,B", help="only these columns, named as in --format csv, such as final,time_to_target_s"
    )
    add_labels(parser)


def main(args: argparse.Namespace) -> int:
    """Print the comparison; return 1 if a folder could not be read or there is no run."""
    from distopt.report.comparison.compare import compare_runs

    is_best = args.table == "best"
    if is_best:
        best.check_options(args)
    if args.format in ("csv", "json") and (args.label or (args.columns and not is_best)):
        raise ResultsError(f"--format {args.format}: always has all columns and names; omit --columns and --label")
    args.trials |= args.table == "sensitivity"  # which needs several settings of each optimizer
    found = gathered(args)
    chosen = {name: getattr(args, name) for name in ("reference", "target", "metric", "split", "cost")}
    if args.format == "json" and not is_best:
        say(_json(None if found.empty else compare_runs(found, **chosen), args, [*found.problems]), end="")
    elif not found.empty:
        comparison = compare_runs(found, **chosen)
        if is_best:
            say(best.render_best(comparison, args.format, best.choose_timed(comparison, args), args.label), end="")
        else:
            say(_text(comparison, args), end="")
    return skipped(found.problems, f"{len(found.every)} compared")


def save_tables(comparison: "Comparison", folder: Path) -> str:
    """Write a comparison into a folder as CSV and Markdown; return a line that names the files."""
    paths = {}
    for format, file in (("csv", CSV_TABLE), ("markdown", MARKDOWN_TABLE)):
        content = printable(_text(comparison, _parse_defaults(format)), keep="\n\t")
        paths[format] = file.write(folder, content.encode())
    return f"table: {paths['csv']}, and {paths['markdown'].name} beside it"


def _parse_defaults(format: str) -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    add_arguments(parser)
    return parser.parse_args([".", "--format", format])


def _text(found: "Comparison", args: argparse.Namespace) -> str:
    from distopt.report.columns import HEADINGS
    from distopt.report.comparison.legend import explain_table, list_table_caveats, mark_fallbacks
    from distopt.report.labels import choose_names
    from distopt.report.table import WIDTH, render

    rows = found.rows if args.table == "configurations" else getattr(found, args.table)
    if args.table == "sensitivity" and rows.empty:
        remedy = "sweep one, as in `distopt run -m local.learning_rate=0.001,0.01`"
        say(f"note: no optimizer ran with several values of a numeric hyperparameter; {remedy}", file=sys.stderr)
    if args.table == "profile" and rows.empty:
        say(
            "note: a profile needs several optimizers that all ran on one workload; name their folders", file=sys.stderr
        )
    if args.format == "csv":
        return render(rows, "csv")
    keys = {name: key for key in rows.columns for name in (key, HEADINGS.get(key, key).replace("\n", " "))}
    names = choose_names(found.groups, args.label, keys)
    labels = names.labels
    renamed = {key: labels[name] for name, key in keys.items() if name in labels}
    if args.table != "configurations":
        empty = [column for column in ("group", "grid") if column in rows and not any(rows[column])]
        shown = _shown(rows, "optimizer", [name for name in rows.columns if name not in empty], args.columns, names)
        metrics = ", ".join(dict.fromkeys(found.rows["metric"]))
        named = {"best": f"best\n{metrics}", "score": f"score on\n{metrics}"} if args.format == "latex" else {}
        return titled(args.format, ABOUT[args.table], shown, HEADINGS | named | renamed)
    parts, tables = [], []
    for group, rows in _spell_settings(found).tables:
        shown = _shown(rows, "configuration", _choose_columns(group, rows, args), args.columns, names)
        headings = HEADINGS | (_explicit(rows, names) if args.format == "latex" else {}) | renamed
        width = None if args.all or args.columns else WIDTH
        legend = explain_table(group, rows, shown, names)
        parts.append(titled(args.format, legend, mark_fallbacks(rows, shown), headings, width))
        tables.append(shown)
    if caveats := list_table_caveats(found, tables, names):
        parts.insert(0, remarks(args.format, caveats, WIDTH) + "\n")
    return "\n".join(parts)


def _spell_settings(comparison: "Comparison") -> "Comparison":
    """Return a comparison whose settings are text, so that they are shown as given, and not rounded like results."""
    from distopt.analysis.comparison.varied import name_setting, read_varied_settings

    varied = read_varied_settings(comparison.groups)
    columns: dict[str, Any] = {name_setting(key): values for key, values in varied.items()}
    return comparison._replace(rows=comparison.rows.assign(**columns))


def _choose_columns(group: "Group", rows: "pd.DataFrame", args: argparse.Namespace) -> list[str]:
    """Return the columns that are shown unless the user names others; none is empty."""
    unused: dict[str, Any] = {"runs": (rows["runs"] == rows["seeds"]).all()}
    names: Sequence[str] = list(rows.columns) if args.all else MAIN
    if group.tuning and not args.all:
        unused["status"] = rows["status"].isin(FINISHED).all()
        names = UNTIMED if group.tuning.goal.target is None else (*TIMED, *["te_target"] * bool(args.reference))
    elif not args.all:
        always_holds = rows["time_to_hold_s"].equals(rows["time_to_target_s"])
        unused["time_to_hold_s" if always_holds else "time_to_target_s"] = True
        unused["hold_rate" if always_holds else "success_rate"] = True
        unused["useful_share"] = not any(run.can_fail for run in group.runs)
    if group.axis != TIME and not args.all:
        times = ("time_to_target_s", "time_to_hold_s")
        names = list(dict.fromkeys(COSTS[group.axis].column if name in times else name for name in names))
    return [name for name in names if name not in HEADED and not unused.get(name) and rows[name].notna().any()]


def _shown(
    rows: "pd.DataFrame", first: str, usual: "Sequence[str]", asked: str | None, titles: "Names"
) -> "pd.DataFrame":
    """Return the columns that were asked for, or the usual ones, with their intervals and the methods' titles."""
    from distopt.report.table import ENDS

    names = [first, *(name.strip() for name in asked.split(","))] if asked else usual
    if unknown := [name for name in names if name not in rows]:
        known = ", ".join(name for name in rows.columns if not name.endswith(ENDS))
        raise ResultsError(f"--columns {unknown[0]}: no such column; there are {known}")
    columns = dict.fromkeys(name + end for name in names for end in ("", *ENDS) if name + end in rows)
    named = {key: rows[key].map(titles.name_in_full, na_action="ignore") for key in (first, "reference") if key in rows}
    return rows.assign(**named)[list(columns)]


def _explicit(rows: "pd.DataFrame", titles: "Names") -> dict[str, str]:
    """Return headers that name metric, target and reference, as the lines above a LaTeX table are only comments."""
    from distopt.analysis.comparison.reference import join_references

    split, _, metric = rows["metric"].iloc[0].replace("_", " ").partition(" ")
    headers = {name: f"{name} {split}\n{metric}" for name in ("final", "best")}
    for target in rows["target"].dropna().iloc[:1]:
        headers["time_to_target_s"] = f"time (s) to\n{metric} {target:.15g}"
        headers["time_to_hold_s"] = f"time (s) to hold\n{metric} {target:.15g}"
        headers["updates_to_target"] = f"updates to\n{metric} {target:.15g}"
    if references := [*dict.fromkeys(rows["reference"].dropna())]:
        against = f"vs. {titles.name_in_full(join_references(references, titles.known), in_sentence=True)}"
        names = {"te_target": "TE (target)", "te_area": "TE (area)", "se_target": "SE", "difference": f"Δ {metric}"}
        headers |= {column: f"{name}\n{against}" for column, name in names.items()}
    return headers


def _described(group: "Group") -> dict[str, Any]:
    return {"name": group.name, "differs": dict(group.setting)} | (group.tuning.audited if group.tuning else {})


def _json(found: "Comparison | None", args: argparse.Namespace, problems: list[str]) -> str:
    import json

    from distopt.report.table import records, told

    rows = records(found.rows) if found else []
    values: dict[str, Any] = {"target": args.target, "reference": args.reference, "rows": rows}
    for key in ("target", "reference"):
        different = {row[key] for row in rows}
        values[key] = different.pop() if len(different) == 1 else values[key]
    values["cost"] = found.axis if found else args.cost
    values["groups"] = [_described(group) for group in found.groups] if found else []
    left_out = [one for group in found.groups for one in group.left_out] if found else []
    values["left_out"] = [{"folder": str(one.run.folder), "reason": one.reason} for one in left_out]
    values |= {name: records(getattr(found, name)) if found else [] for name in ABOUT}
    layers = found.efficiency if found else ()
    values["temporal_efficiency"] = {"names": list(layers[0].index) if layers else []} | {
        name: [[told(value) for value in row] for row in layers[i].to_numpy()] if layers else []
        for i, name in enumerate(("matrix", "low", "high"))
    }
    return json.dumps(values | {"problems": problems}, indent=1) + "\n"

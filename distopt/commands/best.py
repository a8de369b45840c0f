"""`distopt compare --table best`: the table that a paper prints, in every format."""

import argparse
import json
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

from distopt.commands import columns, remarks
from distopt.errors import ResultsError
from distopt.schema.costs import COSTS
from distopt.system.terminal import say

if TYPE_CHECKING:
    from distopt.report.comparison.compare import Comparison

FINAL = "final"


def check_options(args: argparse.Namespace) -> None:
    """Raise ResultsError for an option that this table would ignore."""
    for option, is_given in {"--reference": args.reference, "--all": args.all}.items():
        if is_given:
            raise ResultsError(f"{option}: does not apply to --table best; leave it out")
    quantities = {FINAL: None} | {kind.column: axis for axis, kind in COSTS.items() if args.cost in (None, axis)}
    if args.columns and args.columns not in quantities:
        raise ResultsError(f"--columns {args.columns}: --table best shows one quantity; give {' or '.join(quantities)}")
    for option, value in {"--target": args.target, "--cost": args.cost}.items():
        if args.columns == FINAL and value is not None:
            raise ResultsError(f"{option} {value}: final values do not depend on it; leave it out, or --columns")
    args.cost = quantities.get(args.columns) or args.cost


def choose_timed(comparison: "Comparison", args: argparse.Namespace) -> bool:
    """Return whether the table has costs: if the user asks for them, or the user or all groups have set a target."""
    if args.columns:
        return bool(args.columns != FINAL)
    goals = [group.tuning.goal if group.tuning else group.question for group in comparison.groups]
    has_costs = all(group.question.cost for group in comparison.groups)
    return args.target is not None or has_costs or all(goal.target is not None for goal in goals)


def render_best(
    comparison: "Comparison", format: str, is_timed: bool | None = None, labels: Sequence[Sequence[str]] = ()
) -> str:
    """Return the table with its caption and notes; the caption of a CSV file is printed on stderr."""
    from distopt.analysis.comparison.experiment import describe_group
    from distopt.analysis.comparison.samples import told
    from distopt.report.answer.caption import write_caption
    from distopt.report.answer.caveats import add_voiding_caveats, list_caveats, list_details
    from distopt.report.answer.printed import render_latex
    from distopt.report.answer.statements import list_statements
    from distopt.report.answer.table import format_ranking, list_headings, list_settings, tabulate_ranking, turn_curve
    from distopt.report.labels import choose_names
    from distopt.report.table import BOLD, WIDTH, records, render

    ranking = comparison.rank(is_timed)
    quantity = COSTS[comparison.axis].column if is_timed else FINAL
    names = choose_names(comparison.groups, labels, list_headings(ranking))
    caption = write_caption(ranking, names, {"table": BOLD, "csv": "True", "json": "true"}.get(format, "Bold"))
    if format == "csv":
        say(caption, file=sys.stderr)
        return render(tabulate_ranking(ranking, quantity), "csv")

    notes = list_statements(ranking.workloads, names)
    notes += [f"setting of {line}" for line in list_settings(ranking, names)]
    notes += [describe_group(group, names.name_in_sentence) for group in comparison.groups]
    notes += [told(group.left_out) for group in comparison.groups if group.left_out]
    notes += list_details(list_caveats(ranking.workloads, names))
    notes = list(dict.fromkeys(notes))
    if format == "json":
        rows = records(tabulate_ranking(ranking, quantity))
        return json.dumps({"quantity": quantity, "caption": caption, "notes": notes, "rows": rows}, indent=1) + "\n"

    table = turn_curve(format_ranking(ranking, names), ranking, names)
    bullet = "- " if format == "markdown" else ""
    below = "".join(f"{bullet}{remarks(format, [note], WIDTH)}\n" for note in notes)
    if format == "latex":
        return render_latex(table, add_voiding_caveats(caption, ranking.workloads, names)) + below
    return f"{remarks(format, [caption], WIDTH)}\n\n{table.render(format, columns(WIDTH))}\n{below}"

"""`distopt compare --table best`: the table that a paper prints, in every format."""

import argparse
import json
import sys
from typing import TYPE_CHECKING

from distopt.commands import columns, remarks
from distopt.errors import ResultsError
from distopt.system.terminal import say

if TYPE_CHECKING:
    from distopt.report.comparison.compare import Comparison


def check_options(args: argparse.Namespace) -> None:
    """Raise ResultsError for an option that this table would ignore."""
    from distopt.report.comparison.best_table import RANKINGS

    for option, is_given in {"--reference": args.reference, "--all": args.all}.items():
        if is_given:
            raise ResultsError(f"{option}: does not apply to --table best; leave it out")
    if args.columns and args.columns not in RANKINGS:
        raise ResultsError(f"--columns {args.columns}: --table best shows one quantity; give {' or '.join(RANKINGS)}")
    if args.columns == "final" and args.target is not None:
        raise ResultsError(f"--target {args.target:g}: final values do not depend on it; leave it out, or --columns")


def render_best(comparison: "Comparison", args: argparse.Namespace) -> str:
    """Return the table with its caption; that of a CSV file is printed on stderr."""
    from distopt.report import latex
    from distopt.report.comparison.best_table import choose_quantity, tabulate_best
    from distopt.report.labels import find_only_optimizer, own_labels
    from distopt.report.paper_table import format_best, list_caveats
    from distopt.report.table import BOLD, WIDTH, lay_out, records, render

    table = tabulate_best(comparison, args.columns or choose_quantity(comparison, args.target is not None))
    labels = own_labels(args.label, comparison.groups)
    best_mark = {"table": BOLD, "csv": "True", "json": "true"}.get(args.format, "Bold")
    paper = format_best(table, find_only_optimizer(comparison.groups), labels, best_mark)
    caveats = list_caveats(comparison, table.quantity)
    if args.format == "json":
        about = {"quantity": table.quantity, "caption": paper.caption, "notes": caveats}
        return json.dumps(about | {"rows": records(table.tabulate())}, indent=1) + "\n"
    if args.format == "csv":
        say(paper.caption, file=sys.stderr)
        return render(table.tabulate(), "csv")
    right = [False] + [True] * len(table.columns)
    body = lay_out(paper.headings, paper.rows, right, args.format, columns(WIDTH), bold=paper.bold)
    bullet = "- " if args.format == "markdown" else ""
    lines = [*(f"setting of {line}" for line in paper.settings), *caveats]
    notes = "\n".join(bullet + remarks(args.format, [line], WIDTH) for line in lines)
    if args.format == "latex":
        return f"{latex.add_caption(body, paper.caption)}{notes}\n"
    return f"{remarks(args.format, [paper.caption], WIDTH)}\n\n{body}\n{notes}\n"

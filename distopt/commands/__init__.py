"""The commands, one module each, and how their arguments are read."""

import argparse
import math
import os
import shutil
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from distopt.schema.costs import AXES
from distopt.system.terminal import say

if TYPE_CHECKING:
    import pandas as pd

    from distopt.analysis.comparison.sources import Sources
    from distopt.runs.results import Run

SPLITS = ("validation", "test", "train")


def finite(text: str, least: float = -math.inf) -> float:
    """Return the number that an argument gives; argparse turns what is raised into a message."""
    try:
        value = float(text)
    except ValueError:
        value = math.nan
    if not math.isfinite(value) or value < least:
        raise argparse.ArgumentTypeError(f"{text} is not a finite number" + f" >= {least:g}" * (least > -math.inf))
    return value


def count(text: str) -> int:
    """Return the whole number from 1 that an argument gives, such as 1e9."""
    value = finite(text, least=1)
    if value % 1:
        raise argparse.ArgumentTypeError(f"{text} is not a whole number")
    return int(value)


def refuse_setting(text: str) -> str:
    """Return a path, unless it is one of the settings that caveats recommend for a sweep or tuning."""
    key, is_setting, value = text.partition("=")
    if is_setting and key in ("target", "cost", "metric") and not os.path.exists(text):
        raise argparse.ArgumentTypeError(f"{text} is a setting of `run -m` and `tune`; here, write --{key} {value}")
    return text


def add_runs(parser: argparse.ArgumentParser, reference: str) -> None:
    """Declare which runs a command reads, and what it compares of them; `reference` says what is relative to one."""
    about = "a run's or tuning's folder, or a parent folder"
    parser.add_argument("paths", nargs="+", type=refuse_setting, metavar="DIR", help=about)
    parser.add_argument("--reference", help=f"run, configuration or optimizer that {reference} relative to")
    parser.add_argument(
        "--target",
        type=finite,
        help="value to reach; default: a tuning's, or the best that each optimizer's best configuration held",
    )
    parser.add_argument("--cost", choices=AXES, help="what ranks the runs; default: that of their command, or time")
    parser.add_argument("--trials", action="store_true", help="show all runs of a tuning, instead of its result")


def add_measure(parser: argparse.ArgumentParser) -> None:
    """Declare the metric by which a command compares runs."""
    parser.add_argument("--metric", help="such as accuracy or loss; default: the primary one of the runs")
    parser.add_argument("--split", choices=SPLITS, help="default: validation where there is one")


def add_labels(parser: argparse.ArgumentParser) -> None:
    """Declare the user's own labels."""
    about = "show an optimizer, configuration, setting or axis as TEXT, as in --label averaging 'Local SGD'; repeatable"
    parser.add_argument("--label", nargs=2, action="append", default=[], metavar=("NAME", "TEXT"), help=about)


def gathered(args: argparse.Namespace, read: Callable[["Run"], object] = id) -> "Sources":
    """Return the tunings and runs that `add_runs` names, without runs of which `read` finds a table damaged."""
    from distopt.analysis.comparison.sources import gather

    found = gather(args.paths, trials=args.trials, read=read)
    for note in found.notes:
        say(note, file=sys.stderr)
    return found


def skipped(problems: Sequence[str], done: str) -> int:
    """Say which folders could not be read, and what was done with the others; return the exit code."""
    for problem in problems:
        say(f"skipped: {problem}", file=sys.stderr)
    if problems:
        say(f"{len(problems)} skipped, {done}", file=sys.stderr)
    return int(bool(problems))


def titled(
    format: str,
    lines: Sequence[str],
    table: "pd.DataFrame",
    headers: Mapping[str, str],
    width: int | None = None,
    *,
    overhang: bool = False,
) -> str:
    """Return a table for readers below lines that explain it, no wider than the terminal, or else than `width`."""
    from distopt.report.table import render

    return (
        remarks(format, lines, width)
        + ("\n" if format == "latex" else "\n\n")
        + render(table, format, headers, columns(width), overhang=overhang)
    )


def columns(default: int | None) -> int | None:
    """Return the width of the terminal, if output goes to one."""
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else default


def remarks(format: str, lines: Sequence[str], width: int | None = None) -> str:
    """Return lines of text that go with a table of some format; in LaTeX they are comments."""
    from distopt.report.markdown import escaped
    from distopt.system.terminal import wrapped

    parts = [part for line in lines for part in line.splitlines()]
    if format == "table" and width:
        parts = [piece for part in parts for piece in wrapped(part, columns(width) or width, "  ")]
    return "\n".join(map(escaped, parts) if format == "markdown" else ("% " * (format == "latex") + p for p in parts))

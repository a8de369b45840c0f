"""`distopt plot`: draw figures over runs."""

import argparse
import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from distopt.commands import SPLITS, add_labels, add_runs, finite, gathered, skipped
from distopt.commands.compare import save_tables
from distopt.errors import ResultsError, listed
from distopt.system.terminal import say

if TYPE_CHECKING:
    from distopt.analysis.comparison.sources import Sources
    from distopt.report.comparison.compare import Comparison
    from distopt.report.figures.headings import Drawings

HELP = "plot any metric over time, bytes or a setting, and staleness, scaling and more, as PNG, SVG or PDF"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    add_runs(parser, "differences are")
    parser.add_argument(
        "--x",
        help="time, updates, samples, tokens, epochs, bytes, or bytes_up for uploads alone; or a setting that varies,"
        " such as local.learning_rate, for only the figure over it; default: the cost, or for final values a"
        " budget in updates",
    )
    parser.add_argument(
        "--metric",
        action="append",
        help="draw only this, such as accuracy, loss or a quantity that the rule logs; over a setting also a column of"
        " `compare`, such as time_to_target_s; repeatable",
    )
    for axis in "xy":
        parser.add_argument(f"--{axis}scale", choices=("linear", "log"), help="the axis's scale; default: automatic")
    parser.add_argument(
        "--animate",
        action="store_true",
        help="also write paths.gif of runs on a function of two variables (model=beale, ...)",
    )
    parser.add_argument(
        "--output",
        help="folder for the figures, without the table and those of single runs; default: plots/ in the one DIR"
        " given, else ./plots, and in each run if these are few",
    )
    parser.add_argument("--split", choices=SPLITS, help="plot only this split; default: both")
    parser.add_argument("--format", action="append", choices=("png", "svg", "pdf"), help="repeatable; default: png")
    parser.add_argument("--width", type=_inches, help="column (3.4 in), page (7 in), or inches; default: by figure")
    parser.add_argument("--no-caption", action="store_true", help="omit the settings printed below each figure")
    parser.add_argument("--log-error", action="store_true", help="plot 1 − accuracy (or AUC, F1, R²) on a log axis")
    parser.add_argument(
        "--ylim", nargs=2, type=finite, metavar=("LOW", "HIGH"), help="range of the first metric's axis"
    )
    add_labels(parser)


def _inches(text: str) -> float:
    from distopt.report.figures.arguments import inches

    try:
        return inches(text)
    except ResultsError as error:
        raise argparse.ArgumentTypeError(str(error).removeprefix("width=")) from None


def main(args: argparse.Namespace) -> int:
    """Write the figures and say where they are; return 1 if a folder could not be read or there is no run."""
    from distopt.report.figures.arguments import checked
    from distopt.report.figures.options import using
    from distopt.report.figures.plots import plan_figures
    from distopt.report.figures.progress import choose_x

    sources = gathered(args, lambda run: (run.commits, run.peering))
    problems = [*sources.problems]
    if not sources.empty:
        note = partial(say, file=sys.stderr)
        asked = args.x, args.metric, args.reference, args.target, args.split
        found, drawings = plan_figures(sources, *asked, note, args.cost)
        args.x = args.x or choose_x(found.groups[0])
        layout = {name: getattr(args, name) for name in ("split", "width", "log_error", "ylim", "xscale", "yscale")}
        layout |= {"caption": not args.no_caption, "labels": dict(args.label)}
        options = checked(found.groups, args.x, args.metric, drawings, **layout)
        with using(options._replace(formats=[*dict.fromkeys(args.format or options.formats)])):
            problems += _draw(args, sources, found, drawings)
    return skipped(problems, f"{len(sources.every)} drawn")


def _draw(args: argparse.Namespace, sources: "Sources", found: "Comparison", drawings: "Drawings") -> list[str]:
    """Write the figures and say where they are; return the problems."""
    from distopt.report.figures.animation import animate
    from distopt.report.figures.looks import MANY
    from distopt.report.figures.names import tags
    from distopt.report.figures.options import current
    from distopt.report.figures.plots import write
    from distopt.report.figures.run_plots import plot_run
    from distopt.schema.costs import AXES

    folder = Path(args.output or (Path(args.paths[0]) / "plots" if len(args.paths) == 1 else "plots"))
    written = write(drawings, folder)
    if not written:
        raise ResultsError("these runs have no values to draw; `distopt compare` shows how they ended")
    groups = found.groups if args.x in AXES else []  # a figure over a setting may join several
    count = len({path.stem for path in written})
    say(f"{count} figure{'s' * (count > 1)} in {folder}")
    for tag, group in zip(tags(groups), groups, strict=True) if groups[1:] else ():
        setting = f" ({current().names.name_heading(group.name)})" if group.name else ""
        say(f"  *_{tag}: {listed(group.optimizers, 5)}{setting}")
    if groups and not args.output and 0 < len(sources.runs) <= MANY:  # with more runs this takes long
        for run in sources.runs:
            plot_run(run, run.folder / "plots", args.x, written)
        say("the figures of a single run are in plots/ in its folder")
    if not args.output:
        say(save_tables(found, folder))
    say(f"open first: {written[0]}")
    if args.animate:
        try:
            say(*animate(sources.every, folder), sep="\n")
        except ResultsError as error:
            return [str(error)]
    return []

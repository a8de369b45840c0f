"""`distopt tune`: the best setting of several optimizers, each found with the same number of trials."""

import argparse
import sys
from typing import TYPE_CHECKING

from distopt.commands import titled

if TYPE_CHECKING:
    import pandas as pd

    from distopt.tuning.goal import Goal
    from distopt.tuning.settings import Settings

HELP = "tune the hyperparameters of several optimizers with equal trial budgets, and compare them"
ABOUT = """\
settings of the tuning, anywhere among the overrides:
  trials=20         of every optimizer, the first with its defaults
  seeds=2           of every trial
  final_seeds=5     other ones, with which the chosen settings are reported
  metric=accuracy   of the held-out samples; default: the primary one of the data
  target=0.9        tune for the time to reach it; 95% is a share of the reference's best
  within=60         count what is reached in so many seconds; reference: in the time of its runs at its best setting
  reference=adag    default: the first optimizer
  processes=4       parallel processes, in simulation
  sampler=tpe       learns from earlier trials; default: quasi_random, the same points whatever the results are
  pruner=halving    prune two thirds of the trials after 1/9 of the budget, and again after 1/3

`optimizer.window=5,10,20` and `'local.learning_rate=tag(log,interval(1e-4,1e-1))'` replace a search space.
"""
HEADERS = {
    "time_to_target_s": "time to\ntarget (s)",
    "difference": "difference\nto the best",
    "chosen_by": "score at\nselection",
    "typical_worse_by": "median trial\nworse by",
    "failed": "trials\nfailed",
    "samples": "samples\nin trials",
    "time_s": "time of\na run (s)",
    "setting": "best setting",
}
OUTPUT = "output=tuning"  # apart from other runs, as there are many


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.epilog = ABOUT
    parser.add_argument("overrides", nargs="*", help="as for `distopt run`, such as optimizer=adag,diloco workers=16")
    parser.add_argument("--config-dir", metavar="DIR", help="a folder with your own configuration files")
    parser.add_argument(
        "--format", choices=("table", "csv", "markdown", "latex", "json"), default="table", help="default: table"
    )


def main(args: argparse.Namespace) -> int:
    """Tune and print the table; return 1 if an optimizer has no setting that finishes, 130 if interrupted."""
    from distopt import process
    from distopt.runner.display import Terminal
    from distopt.tuning import outcome, settings
    from distopt.tuning.contenders import contenders
    from distopt.tuning.search import Interrupted, Search, goal_of

    process.set_up()
    own, words = settings.read(args.overrides)
    tuned = contenders([OUTPUT, *words], args.config_dir)
    search = Search(tuned, own, goal_of(tuned, own), Terminal())
    try:
        found = search.run()
    except Interrupted:
        print("interrupted; repeat the command to resume", file=sys.stderr)
        return 130
    print(_text(outcome.table(found, search.goal), search.goal, own, args.format), end="")
    return int(not all(each.finished for each in found))


def _text(frame: "pd.DataFrame", goal: "Goal", settings: "Settings", format: str) -> str:
    """Return the table in one of the formats; those for readers have lines that explain it."""
    import json

    from distopt.report.table import records, render

    if format == "json":
        told = {"metric": goal.metric.name, "better": goal.metric.better, "target": goal.target}
        return json.dumps({**settings._asdict(), **told, "rows": records(frame)}, indent=1) + "\n"
    if format == "csv":
        return render(frame, format)
    held_out = goal.split == "validation"
    chosen, reported = (
        ("one half of the held-out samples", "the other half") if held_out else ("the training objective",) * 2
    )
    lines = [
        f"chosen by {goal.words} on {chosen}: the best of {settings.trials} trials with {settings.seeds} seeds each",
        f"reported on {reported}, with {settings.final_seeds} other seeds; ± and [ ]: 95 % confidence intervals",
    ]
    return titled(format, lines, frame, {"final": goal.words, **HEADERS})

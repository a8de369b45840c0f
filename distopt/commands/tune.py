"""`distopt tune`: the best setting of several optimizers, each found with the same number of trials."""

import argparse
import sys
from typing import TYPE_CHECKING, Any

from distopt.commands import titled
from distopt.terminal import say

if TYPE_CHECKING:
    import pandas as pd

    from distopt.tuning.goal import Goal
    from distopt.tuning.settings import Settings

HELP = "tune the hyperparameters of several optimizers with equal trial budgets, and compare them"
ABOUT = """\
settings of the tuning, anywhere among the overrides:
  trials=30         of every optimizer, the first with its defaults
  seeds=2           of every trial
  final_seeds=5     other ones, with which the chosen settings are reported
  searches=3        repeat the whole search, so that intervals cover its variance; default: 1
  sampler_seed=0    of the quasi-random points
  restarts=1        of the coordinate search, from other quasi-random trials than the best
  metric=accuracy   of the held-out samples; default: the primary one of the data
  target=0.9        tune for the time to reach it; 95% is a share of the reference's best
  within=60         give every run so many seconds; reference: the time of its runs at its best setting
  reference=adag    default: the first optimizer
  processes=4       parallel processes, in simulation
  sampler=tpe       or quasi_random; default: coordinate, which refines the best of 8 quasi-random trials
  pruner=halving    prune two thirds of the trials after 1/9 of the budget, and again after 1/3

`optimizer.window=5,10,20` and `'local.learning_rate=tag(log,interval(1e-4,1e-1))'` replace a search space.
`held_out=validation` reports on the half that chose the settings, instead of the test half.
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
    "default": "with\ndefaults",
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
    from distopt.config.quoting import single
    from distopt.runner.display import Terminal
    from distopt.tuning import notes, outcome, settings
    from distopt.tuning.audit import audit
    from distopt.tuning.contenders import contenders
    from distopt.tuning.protocol import goal_of, tune
    from distopt.tuning.search import Interrupted

    process.set_up()
    own, words = settings.read(single(args.overrides))
    tuned = contenders([OUTPUT, *words], args.config_dir)
    try:
        goal, found = tune(tuned, own, goal_of(tuned, own), Terminal())
    except Interrupted:
        say("interrupted; repeat the command to resume", file=sys.stderr)
        return 130
    rows, findings = outcome.table(found, goal), audit(found, goal, {each.label: each.min_rounds for each in tuned})
    winner, verdict = outcome.verdict_of(rows, findings, own.searches)
    notes.write(outcome.final_folders(found), winner, verdict, findings)
    lines = [verdict if len(tuned) > 1 else "", *(f"warning: {finding}" for finding in findings)]
    for each in tuned:
        setting = rows.set_index("optimizer").loc[each.label, "setting"]
        reduced = [relation.other for relation in each.includes if {*relation.set} <= {*str(setting).split()}]
        lines += [f"note: the best setting of {each.label} makes it {reduced[-1]}"] if reduced else []
    if args.format == "json":
        told = {"winner": winner, "verdict": verdict, "findings": [each._asdict() for each in findings]}
        say(_json(rows, goal, own, told))
    else:
        say(_text(rows, goal, own, args.format, [*filter(None, lines)]), end="")
    return int(not all(each.finished for each in found))


def _json(frame: "pd.DataFrame", goal: "Goal", settings: "Settings", audited: dict[str, Any]) -> str:
    import json

    from distopt.report.table import records

    told = {"metric": goal.metric.name, "better": goal.metric.better, "target": goal.target, "budget_s": goal.within}
    return json.dumps({**settings._asdict(), **told, **audited, "rows": records(frame)}, indent=1)


def _text(frame: "pd.DataFrame", goal: "Goal", settings: "Settings", format: str, audited: list[str]) -> str:
    """Return the table below lines that explain and audit it; CSV has no room for these, so they go to stderr."""
    from distopt.report.table import render

    if format == "csv":
        say(*audited, sep="\n", end="\n" * bool(audited), file=sys.stderr)
        return render(frame, format)
    held_out = goal.split == "validation"
    half = "the other half" if goal.reported_on == "test" else "the same half"
    chosen, reported = ("one half of the held-out samples", half) if held_out else ("the training objective",) * 2
    unit = "those seeds" if settings.searches == 1 else f"{settings.searches} searches"
    lines = [
        f"chosen by {goal.words} on {chosen}: the best of {settings.trials} trials with {settings.seeds} seeds each",
        f"reported on {reported}, with {settings.final_seeds} other seeds; ± and [ ]: 95 % intervals over {unit}",
    ]
    known = frame.drop(columns="typical_worse_by") if frame["typical_worse_by"].isna().all() else frame
    return titled(format, [*lines, *audited], known, {"final": goal.words, **HEADERS})

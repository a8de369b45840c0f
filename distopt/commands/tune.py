"""`distopt tune`: the best setting of several optimizers, each found with the same number of trials."""

import argparse
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

from distopt.commands import columns
from distopt.commands.best import render_best
from distopt.errors import ConfigError
from distopt.schema.costs import AXES
from distopt.system.terminal import say

if TYPE_CHECKING:
    from rich.console import Console

    from distopt.analysis.comparison.compare import Comparison
    from distopt.analysis.tuning.result import TuningResult
    from distopt.search.study.plan import Study

TRAINS = True
HELP = "tune the hyperparameters of several optimizers with equal trial budgets, and compare them"
ABOUT = """\
settings of the tuning, anywhere among the overrides:
  trials=30         the most settings to try for each optimizer; default: 20, and 60 with a target
  seeds=2           seeds for each trial, and more for a close choice; default: 1, and 2 with a target
  final_seeds=6     exactly so many new seeds report the chosen settings; default: 3, or 6, and more for open rivals
  searches=3        repeat the whole search, so that intervals cover its variance; default: 1
  sampler_seed=0    the seed of the sampler; it shifts the learning rates of the coordinate search
  restarts=1        other starts than the best that get long strides, such as a second inner optimizer
  metric=accuracy   the held-out metric to optimize; default: the task's primary metric
  by=batch_size     tune at each listed value of this setting, or of two, and draw the result over them
  target=0.9        tune for the time to reach this value; 95% is a share of the reference's best
  cost=bytes        in place of the time: updates, samples, tokens, epochs, bytes or bytes_up
  within=60         give every run so many seconds; reference: the time of its runs at its best setting
  reference=adag    the baseline of targets and gaps; default: the first, and for gaps a synchronous one
  processes=4       parallel processes in simulation, by default up to one per core
  address=auto      simulate on a Ray cluster, or HOST:PORT; with cpus_per_trial=1 and gpus_per_trial=1
  sampler=tpe       the search: tpe, quasi_random or coordinate (default), which brackets the step sizes,
                    crosses the other ranges in long strides, and refines the best setting
  pruner=halving    prune two thirds of the trials after 1/9 of the budget, and again after 1/3

A list that cannot be searched, such as `workers=4,8,16` or `model.norm=batch,group`, needs no `by`.
`optimizer.window=5,10,20` and `'local.learning_rate=tag(log,interval(1e-4,1e-1))'` replace a search space.
`optimizer='diloco local=sgd',adag` gives one method its own settings.
`held_out=validation` reports on the half that chose the settings, instead of the test half.

`distopt tune FILE.yaml` tunes on several workloads; overrides after the file take precedence:
  optimizers: [adag, diloco local=sgd]           the methods, each with optional overrides
  workloads: {digits: dataset=digits workers=8}  named workloads, each with its overrides
  settings: launcher=sim epochs=4                overrides for all workloads
  transfer: [digits_*]                           groups in which a workload starts from the best settings of the last
  target: null                                   tune the final value; default: 95%. Any setting above fits here
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.epilog = ABOUT
    parser.add_argument("overrides", nargs="*", help="as for `distopt run`, such as optimizer=adag,diloco workers=16")
    parser.add_argument("--config-dir", metavar="DIR", help="a folder with your own configuration files")
    parser.add_argument(
        "--format", choices=("table", "csv", "markdown", "latex", "json"), default="table", help="default: table"
    )
    parser.add_argument("--cost", action="store_true", help="only validate the tuning and count its runs")
    parser.add_argument(
        "--any-code", action="store_true", help="keep a study's finished workloads, although code has changed"
    )


def main(args: argparse.Namespace) -> int:
    """Tune and print the answer; return 1 if an optimizer has no setting that finishes, 130 if interrupted."""
    from distopt.runner.display import Terminal
    from distopt.search.study.agenda import describe_cost
    from distopt.search.study.file import split_name
    from distopt.search.tune import plan_command, plan_study
    from distopt.search.tuning.search import Interrupted
    from distopt.system import process

    process.set_up()
    name, overrides = split_name(args.overrides)
    if args.cost and (axis := next(filter(AXES.__contains__, args.overrides), None)):
        raise ConfigError(
            f"--cost {axis}: this option counts the runs of a tuning; to tune for {axis}, give cost={axis}"
        )
    if not name and args.any_code:
        raise ConfigError("--any-code is for a study; name its file first, or leave it out")
    if args.cost:
        say(
            describe_cost(
                plan_study(name, overrides, args.config_dir) if name else plan_command(overrides, args.config_dir)
            )
        )
        return 0
    try:
        if name:
            study = plan_study(name, overrides, args.config_dir)
            say(describe_cost(study), file=sys.stderr)
            result = report_study(study, Terminal(), any_code=args.any_code)
        else:
            result = report_tuning(overrides, args.config_dir, Terminal())
    except Interrupted:
        say("interrupted; repeat the command to resume", file=sys.stderr)
        return 130
    if args.format == "table":
        say(render_answer(result))
    else:
        say(_render_table(result, args.format), end="")
        say(*_list_files(result), sep="\n", file=sys.stderr)
    return int(not result.finished)


def report_tuning(overrides: Sequence[str], config_dir: str | None, console: "Console") -> "TuningResult":
    """Tune, and write the table, the main figures and the report beside the runs."""
    from distopt.report.summary import write_summary
    from distopt.search.tune import tune

    result = tune(overrides, config_dir, console)
    write_summary(result)
    return result


def report_study(study: "Study", console: "Console", *, any_code: bool = False) -> "TuningResult":
    """Carry out a study, and write its tables, figures and report."""
    from distopt.report.summary import write_summary
    from distopt.search.tune import run_study

    result = run_study(study, console, any_code=any_code)
    write_summary(result)
    return result


def _json(result: "TuningResult") -> str:
    import json

    from distopt.report.table import records

    goal = result.goal
    told = {"metric": goal.metric.name, "better": goal.metric.better, "target": goal.target, "budget_s": goal.within}
    if len({(each.goal.metric, each.goal.target) for each in result.records}) > 1:  # the rows name their own
        told = dict.fromkeys(told)
    return json.dumps({**result.settings, **told, **result.audited, "rows": records(result.table)}, indent=1) + "\n"


def render_answer(result: "TuningResult") -> str:
    """Return the screen with which a tuning ends."""
    from distopt.report.answer.screen import render_screen

    return render_screen(_compare_finals(result), _list_files(result), columns(None))


def _render_table(result: "TuningResult", format: str) -> str:
    """Return the table for a program or a paper. CSV has no room for the audit, so that goes to stderr."""
    from distopt.report.table import render

    if format == "json":
        return _json(result)
    if format != "csv":
        return render_best(_compare_finals(result), format)
    for line in result.audit:
        say(line, file=sys.stderr)
    return render(result.table, format)


def _compare_finals(result: "TuningResult") -> "Comparison":
    from distopt.analysis.comparison.compare import compare_runs
    from distopt.analysis.comparison.sources import gather

    return compare_runs(gather([result]))


def _list_files(result: "TuningResult") -> list[str]:
    from distopt.report.answer.paper import locate_answer
    from distopt.report.summary import summary_files

    table, *others = (f"{name}: {path}" for name, path in summary_files(result).items())
    return [table, f"for a paper: {locate_answer(result.folder)}", *others]

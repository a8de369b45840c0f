"""`distopt benchmark`: a method against stored, tuned baselines, as speed-ups over one worker."""

import argparse
import json
import sys
from collections import Counter
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from distopt.commands import columns, remarks, titled
from distopt.errors import ConfigError
from distopt.system.terminal import say

if TYPE_CHECKING:
    import pandas as pd

    from distopt.advice.benchmark.request import Request
    from distopt.advice.benchmark.schedule import Job
    from distopt.advice.benchmark_analysis.searches import Searched

TRAINS = True
HELP = "compare your optimizer with tuned baselines on fixed workloads; only your optimizer trains"
ABOUT = """\
settings, anywhere among the overrides:
  optimizer=./mine.py     the method to search, with its own settings; without it the baselines are printed
  optimizer.window=16,64  fewer windows than the baselines have, for a first look
  workload=mnist          the workload: mnist or text; default: all
  cluster=stragglers      the cluster: homogeneous, stragglers or single_server; default: the first two
  target=0.9              an easier target for a workload, answered from the learning curves
  searches=1              fewer searches, for a first look; the baselines then count equally few
  dataset.root=DIR        where the files of the data are, if they cannot be downloaded
  output=benchmark        the folder of runs, table and figure; the same command resumes
  processes=2             parallel processes, by default one per GPU or core; or address=auto, for a Ray cluster

`distopt benchmark FILE.yaml` uses a benchmark of your own, and first searches the baselines that it lacks.
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.epilog = ABOUT
    parser.add_argument("overrides", nargs="*", help="such as optimizer=./mine.py workload=mnist")
    parser.add_argument("--cost", action="store_true", help="only estimate what the searches take")
    parser.add_argument("--config-dir", metavar="DIR", help="a folder with your own configuration files")
    parser.add_argument("--format", choices=("table", "csv", "markdown", "latex", "json"), default="table")


def main(args: argparse.Namespace) -> int:
    """Print verdicts and speed-ups; return 1 if a method of the user's never reaches a target, 130 if interrupted."""
    from distopt.system import process

    process.set_up()
    from distopt.advice.benchmark import answer, cost, schedule
    from distopt.advice.benchmark.request import read_request
    from distopt.advice.benchmark_analysis import speedups
    from distopt.runner.display import Terminal
    from distopt.search.tuning.search import Interrupted

    request = read_request(args.overrides, args.config_dir)
    baselines = schedule.read_baselines(request)
    yours: list[Searched] = []
    for searched in baselines:
        speedups.require_easier(searched.problem, request.targets)
    jobs = schedule.plan_jobs(request, baselines)
    if not jobs:  # else planning them has checked that
        schedule.require_current_baselines(request, baselines)
    for job in jobs:
        speedups.require_easier(job.entry.problem, request.targets)
    if args.cost and not jobs:
        raise ConfigError("--cost: the baselines are stored, so nothing is trained; add optimizer=NAME")
    if jobs:
        _warn_of_methods(jobs)
        estimate = cost.describe_cost(request, [job.entry for job in jobs], baselines)
        say(estimate, file=sys.stdout if args.cost else sys.stderr)
        if args.cost:
            return 0
        try:
            baselines, yours = schedule.run_jobs(
                request, jobs, baselines, Terminal(), partial(_report_provisionally, request)
            )
        except Interrupted:
            say("interrupted; repeat the command to resume", file=sys.stderr)
            return 130
    rows = answer.tabulate_answer(request, baselines, yours)
    _print_answer(args.format, rows)
    lines = [f"{name}: {path}" for name, path in _write_files(request, rows).items()]
    say(*_describe_gaps(request), *lines, sep="\n", file=sys.stdout if args.format == "table" else sys.stderr)
    fewest_steps = rows[~rows["baseline"]].groupby(["workload", "optimizer"])["steps"].min()
    return int((fewest_steps == float("inf")).any())


def _write_files(request: "Request", rows: "pd.DataFrame") -> dict[str, Path]:
    from distopt.advice.report.benchmark_page import write_benchmark

    return write_benchmark(rows, request.output, request.benchmark.title)


def _report_provisionally(request: "Request", baselines: Sequence["Searched"], yours: Sequence["Searched"]) -> None:
    """Print the verdicts on the workloads that are finished, and save them in case the command is interrupted."""
    from distopt.advice.benchmark.answer import tabulate_answer
    from distopt.advice.report.benchmark import list_verdicts
    from distopt.report.answer.screen import WIDTH

    if not yours:
        return
    request = request._replace(workloads=[*dict.fromkeys(searched.workload for searched in yours)])
    rows = tabulate_answer(request, baselines, yours, provisional=True)
    files = _write_files(request, rows)
    for verdict in list_verdicts(rows):
        say("\n" + remarks("table", verdict.statements, WIDTH), file=sys.stderr)
    say(f"provisional data: {files['data']}\n", file=sys.stderr)


def _warn_of_methods(jobs: Sequence["Job"]) -> None:
    for note in dict.fromkeys(note for job in jobs for note in job.entry.notes):
        say(note, file=sys.stderr)


def _describe_gaps(request: "Request") -> list[str]:
    from distopt.advice.benchmark.schedule import list_missing

    missing = Counter(workload for workload, _, _ in list_missing(request))
    total = request.searches * (len(request.benchmark.optimizers) + 1)
    return [
        f"warning: {name}: {count} of the baselines' {total} searches are not stored" for name, count in missing.items()
    ]


def _print_answer(format: str, rows: "pd.DataFrame") -> None:
    """Print the tables of all methods, and last what concerns the user's."""
    from distopt.advice.report import benchmark
    from distopt.report.answer.screen import summarize_caveats
    from distopt.report.table import WIDTH, render

    if format == "json":
        say(json.dumps(benchmark.list_records(rows), indent=1))
        return
    if format == "csv":
        say(render(rows.drop(columns=["targets", "label"]), "csv"), end="")
        return

    def print_paragraph(lines: Sequence[str], width: int | None = None) -> None:
        if lines:
            separator = "\n\n" if format == "markdown" else "\n"
            say(separator.join(remarks(format, [line], width) for line in lines) + "\n")

    print_paragraph([benchmark.describe_legend(rows), benchmark.describe_marks(rows)], WIDTH)
    width = benchmark.TABLE_WIDTH
    for section in (*benchmark.list_tables(rows), *benchmark.list_verdicts(rows)):
        title, table, statements, settings = section.fit(columns(width)) if format == "table" else section
        say(titled(format, [title], table, {}, width, overhang=True))
        print_paragraph(statements, WIDTH)
        print_paragraph([line for where, command in settings for line in (f"Best setting on {where}", f"  {command}")])
    print_paragraph(summarize_caveats([benchmark.collect_findings(rows)], benchmark.read_names(rows)))

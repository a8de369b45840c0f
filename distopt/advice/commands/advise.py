"""`distopt advise`: which optimizer suits a model and a cluster; with a target, measured on that model."""

import argparse
import json
import sys
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, NoReturn

from distopt.commands import count, remarks, titled
from distopt.errors import ConfigError
from distopt.report.columns import HEADINGS
from distopt.schema.overrides import Overrides
from distopt.system.terminal import say

if TYPE_CHECKING:
    from distopt.advice.result import Advice
    from distopt.advice.search.question import Question
    from distopt.advice.search.timing import Build
    from distopt.report.labels import Names
    from distopt.training.plan.experiment import Experiment

TRAINS = True
HELP = "choose an optimizer for a model and a cluster: by predicted utilisation, or with target=X by measured time"
ABOUT = """\
settings of the measurement, anywhere among the overrides:
  target=0.95       the value of the metric to reach; without it nothing is trained
  target=0.95,0.9   also easier targets, which the runs for the first answer without further training
  metric=loss       the held-out metric of the target; default: the task's primary metric
  minutes=10        the wall-clock time after which no further trial starts; the same command resumes
  trials=12         at each window, beside those that first find the step size
  seeds=1           seeds for each trial
  final_seeds=6     new seeds, with which the finalists run on your cluster
  processes=4       parallel processes; or address=auto, for a Ray cluster

`optimizer=agn,diloco` replaces the candidates, and `optimizer.window=10,100` the windows.
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.epilog = ABOUT
    parser.add_argument("overrides", nargs="*", help="as for `distopt run`, such as workers=8 cluster=wan target=0.95")
    parser.add_argument("--cost", action="store_true", help="only estimate what measuring takes")
    parser.add_argument("--samples", type=count, help="size of the training set, instead of looking at the data")
    parser.add_argument("--parameters", type=count, help="float32 parameters, instead of those of the model")
    parser.add_argument("--study", type=_refuse_study, help=argparse.SUPPRESS)
    parser.add_argument("--config-dir", metavar="DIR", help="a folder with your own configuration files")
    parser.add_argument("--format", choices=("table", "csv", "markdown", "latex", "json"), default="table")


def _refuse_study(folder: str) -> NoReturn:
    remedy = f"target=VALUE measures your own problem, and `distopt report {folder}` opens the study"
    raise argparse.ArgumentTypeError(f"advice no longer comes from a study; {remedy}")


def main(args: argparse.Namespace) -> int:
    """Print the advice; return 1 if nobody reaches the target, 130 if interrupted."""
    from distopt.system import process

    process.set_up()
    from distopt.advice.search import plan
    from distopt.advice.search.question import ask
    from distopt.runner.placement import place_driver
    from distopt.training.building import outline

    overrides = Overrides.parse(args.overrides)
    target = overrides.select("target").subtract({"target": "null"})
    if args.cost and not target:
        raise ConfigError("--cost: nothing is trained without a target; add target=VALUE")
    build = partial(outline, samples=args.samples, parameters=args.parameters)
    question = ask(args.overrides, args.config_dir)
    if target:
        place_driver(question.settings.resources, [question.methods[0].config()])
    question, experiment = _outlined(question, build)
    if not target:
        return _predicted(args, question, build)
    stand_in = "--parameters and --samples describe nothing to train" if args.parameters or args.samples else None
    if not (why := stand_in or plan.too_large(experiment, question.minutes)):
        return _measured(args, question)
    say(f"warning: {target} is not measured, since {why}", file=sys.stderr)
    return _predicted(args, question, build)


def _outlined(question: "Question", build: "Build") -> tuple["Question", "Experiment"]:
    """Print what the cluster model assumes; return the question, with a timed step as a number, and an outline."""
    from distopt.config import validate
    from distopt.launchers import step_time
    from distopt.schema.cluster import HERE
    from distopt.training.plan.step_time import step_seconds

    while True:
        try:
            experiment = build(validate(question.methods[0].config()))
            break
        except ConfigError as error:
            question = question.without({question.methods[0].label: error.problems[0]})
    for warning in step_time.warnings(experiment, question.overrides):
        say(f"warning: {warning}", file=sys.stderr)
    if experiment.config["cluster"]["step"]["accelerator"] == HERE:
        seconds = f"{step_seconds(experiment):.3g}"
        question = question.add_overrides({"cluster.step.accelerator": None, step_time.KEY: seconds})
    return question, experiment


def _predicted(args: argparse.Namespace, question: "Question", build: "Build") -> int:
    import pandas as pd

    from distopt.advice.report import tables as display
    from distopt.advice.search import throughput
    from distopt.report.labels import Names, index_titles
    from distopt.report.table import WIDTH, render

    rows, question = throughput.table(question, build)
    _left_out(question.unfit)
    if (most := max(each["speedup"] for row in rows for each in row["windows"] if each["kind"] == "best")) <= 1:
        told = f"the highest throughput of any method and window is {most:.2g} times that of one worker"
        say(f"warning: distributing does not pay: {told}", file=sys.stderr)
    frame = pd.DataFrame(rows)
    if args.format == "json":
        say(json.dumps(rows, indent=1))
        return 0
    if args.format == "csv":
        best = [
            {f"utilisation_{w['window']}": w["utilisation"] for w in row["windows"] if w["kind"] == "best"}
            for row in rows
        ]
        say(render(frame.drop(columns="windows").join(pd.DataFrame(best)), "csv"), end="")
        return 0
    names = Names(own_titles=index_titles(question.titles)).add_labels(method.label for method in question.methods)
    shares = display.tabulate_utilisation(rows, names)
    title = ["Predicted utilisation: the share of its time in which a worker computes."]
    title += dict.fromkeys(row["server"] for row in rows if row["server"])
    say(titled(args.format, title, shares, {}, WIDTH))
    notes = ["* Only its time is modelled: distopt cannot train with a quantized all-reduce.", ""]
    notes = notes if display.KINDS["modelled"] in {*shares["optimizer"]} else []
    notes.append(
        f"The shortest window with {throughput.ENOUGH:.0%} of the best utilisation; memory is without activations."
    )
    frame = frame.assign(bytes_worker=frame["memory_worker"], bytes_server=frame["memory_server"].astype(float))
    shown = display.use_titles(frame, names)[
        ["optimizer", "samples_per_s", "speedup", "bytes_worker", "bytes_server", "why"]
    ]
    say(titled(args.format, notes, shown, HEADINGS | {"speedup": "throughput over\none worker's"}, WIDTH))
    settings = [f"  {setting}" for setting in frame["setting"] if setting and args.format == "table"]
    if args.format != "table":
        say(render(display.use_titles(frame, names)[["optimizer", "setting"]], args.format))
    say(_format_settings(args.format, [*settings, *display.describe_simulated(frame, names)]) + "\n")
    notes = [f"{names.name_contender(row['optimizer'])}: {row['bounds']}" for row in rows if row["bounds"]]
    notes.append(
        "This says nothing about convergence: longer windows, staleness and compression cost steps, and the window of "
        "synchronous SGD multiplies its batch."
        + " Add target=VALUE to measure it."
        * (question.settings.target is None)
    )
    say(remarks(args.format, notes, WIDTH))
    return 0


def _format_settings(format: str, lines: Iterable[str]) -> str:
    """Return remarks and indented settings; for a terminal each setting is one line, so that it can be copied."""
    from distopt.report.answer.screen import WIDTH

    if format == "table":
        return "\n".join(line if line.startswith(" ") else remarks(format, [line], WIDTH) for line in lines)
    return "\n\n".join(remarks(format, [line.strip()]) for line in lines)


def _measured(args: argparse.Namespace, question: "Question") -> int:
    from distopt.advice.report import tables as display
    from distopt.advice.report.page import write_advice
    from distopt.advice.search import answer, measure, plan
    from distopt.report.answer.screen import summarize_caveats
    from distopt.report.labels import Names, index_titles
    from distopt.runner.display import Terminal
    from distopt.search.tuning.search import Interrupted

    planned = plan.plan(question)
    _left_out(planned.question.unfit)
    for warning in planned.experiment.problem.dataset.warnings if planned.experiment.problem.dataset else ():
        say(f"warning: {warning}", file=sys.stderr)
    for guess in filter(None, (method.guessed for method in planned.question.methods)):
        say(guess, file=sys.stderr)
    say(planned.cost, file=sys.stdout if args.cost else sys.stderr)
    if args.cost:
        return 0
    try:
        found = measure.measure(planned, Terminal())
    except Interrupted:
        say("interrupted; repeat the command to resume", file=sys.stderr)
        return 130
    advice = answer.collect_advice(found)
    names = Names(own_titles=index_titles(advice.titles)).add_labels(each.label for each in planned.question.methods)
    statement, standings = display.state_advice(advice.record.standings, names)
    _print_times(args.format, advice, statement, names)
    _after(args, [statement, *display.list_best_settings(advice)] if args.format in ("csv", "json") else [])
    _after(args, summarize_caveats([standings], names))
    answer.write_record(advice.record)
    _after(args, [f"{name}: {path}" for name, path in write_advice(advice, planned.folder, names).items()])
    return int(not (advice.rows["time_to_target_s"] < float("inf")).any())


def _print_times(format: str, advice: "Advice", statement: str, names: "Names") -> None:
    from distopt.advice.report import tables as display
    from distopt.report.answer.screen import WIDTH
    from distopt.report.table import records, render

    rows, easier = advice.rows, advice.easier
    if format == "json":
        by_method = {label: records(own.drop(columns="optimizer")) for label, own in easier.groupby("optimizer")}
        say(json.dumps([row | {"targets": by_method.get(row["optimizer"], [])} for row in records(rows)], indent=1))
    elif format == "csv":
        for target, own in easier.groupby("target", sort=False):
            columns = own.set_index("optimizer")[["time_to_target_s", "speedup"]].add_suffix(f"_{target:g}")
            rows = rows.join(columns, on="optimizer")
        say(render(rows, "csv"), end="")
    else:
        if len(easier):
            shown = display.use_titles(display.tabulate_targets(easier, rows["optimizer"].tolist()), names)
            say(titled(format, [display.EASIER], shown, {}, WIDTH))
        say(titled(format, *display.tabulate_times(advice, names), HEADINGS, WIDTH))
        parts = remarks(format, [statement], WIDTH), _format_settings(format, display.list_best_settings(advice))
        say(*filter(None, parts), sep="\n\n")


def _after(args: argparse.Namespace, lines: Sequence[str]) -> None:
    """Print lines below a table; other formats have no room for them."""
    if lines:
        say("", *lines, sep="\n", file=sys.stdout if args.format == "table" else sys.stderr)


def _left_out(unfit: Mapping[str, str]) -> None:
    for name, why in unfit.items():
        say(f"left out: {name}: {why}", file=sys.stderr)

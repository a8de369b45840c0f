"""`distopt run`: one run, or with `-m` one run per combination, configured by Hydra overrides."""

import argparse
import os
import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any

from distopt.commands import columns, compare, remarks, skipped
from distopt.errors import ConfigError
from distopt.system.extras import optional
from distopt.system.terminal import say

if TYPE_CHECKING:
    from omegaconf import DictConfig

    from distopt.analysis.comparison.sources import Sources
    from distopt.config import Combination
    from distopt.records import Watch
    from distopt.report.comparison.compare import Comparison
    from distopt.runner.plugin import Plugin
    from distopt.runner.resources import Resources
    from distopt.runner.sweep import End
    from distopt.runs.results import Run

TRAINS = True
HELP = "run an experiment: Hydra overrides such as optimizer=agn workers=16, -m for several"
INFORMING = ("--cfg", "-c", "--resolve", "--package", "-p")
EXAMPLES = """\
Train with a distributed optimizer, on Ray or in simulation. Each KEY=VALUE overrides a default:

  distopt run optimizer=adag workers=16
  distopt run -m launcher=sim cluster=wan optimizer=local_sgd,diloco seed=0,1,2
"""
SETTINGS = """\
the settings that most runs need:
  optimizer=diloco          the distributed method, or your own as optimizer=./mine.py
  optimizer.window=20       local steps between two exchanges
  local=sgd                 the inner optimizer, which takes the local steps
  local.learning_rate=0.01  its learning rate; schedule=cosine makes it decay
  workers=8                 the number of workers
  model=cnn                 the model, or your own as model=./model.py:Net
  dataset=mnist             the data, or your own as dataset.file=PATH
  epochs=10                 the budget of all workers together; or steps=N, tokens=N, stop.seconds=S
  batch_size=64             samples in one local step; global_batch_size=256 is divided among the workers instead
  launcher=sim              simulate the workers, instead of starting processes on Ray
  cluster=wan               the simulated network and step times
  metric=loss               what a sweep ranks by: the final value, or with target=0.5 the time to that
  cost=bytes                in place of that time: updates, samples, tokens, epochs, bytes or bytes_up
  seed=1                    decides initial weights, shards and batches
  output=results/first      the folder in which each run gets its own

all other settings:
  distopt list [KIND]                     the choices of optimizer, model, dataset, cluster and the other groups
  distopt run optimizer=diloco --cfg job  every setting of a run with its value, without training
  docs/reference/configuration.md         what each one means

A simulated sweep uses all cores; processes=4 sets how many processes, and address=auto uses a Ray cluster.
"""
EXIT_CODES = {"done": 0, "stopped": 0, "interrupted": 130, "not started": 130}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of a command that trains."""
    parser.add_argument("overrides", nargs="*", metavar="KEY=VALUE", help="Hydra overrides, anywhere on the line")
    parser.add_argument("-r", "--run", action="store_true", help="make a single run (the default)")
    parser.add_argument("-m", "--multirun", action="store_true", help="one run per combination of the values given")
    parser.add_argument("-cd", "--config-dir", metavar="DIR", help="a folder with your own configuration files")
    parser.add_argument("-cn", "--config-name", metavar="NAME", default="config", help="the primary configuration file")


def main(arguments: list[str]) -> int:
    """Carry out the runs that overrides describe; return the largest exit code of all runs."""
    from distopt.records import Watch
    from distopt.system import preload, process

    parser = argparse.ArgumentParser(
        prog="distopt run",
        description=EXAMPLES,
        epilog=SETTINGS,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        add_help=False,
        allow_abbrev=False,
    )
    add_arguments(parser)
    if {"-h", "--help"} & set(arguments):
        say(parser.format_help(), end="")
        return 0
    watch = Watch()  # the start-up time of a run includes distopt's imports
    process.set_up()
    preload.later("distopt.report.figures.run_plots")
    if any(argument.partition("=")[0] in INFORMING for argument in arguments):
        return _describe_request(parser, arguments)
    given = parser.parse_intermixed_args(arguments)
    from distopt.config import combine
    from distopt.runner.resources import read_resources

    resources, words = read_resources(given.overrides)
    own = [f"{key}={value}" for key, value in resources._asdict().items() if value is not None]
    expand = partial(combine, folder=given.config_dir, name=given.config_name, multirun=given.multirun, launchers=True)
    runs = expand(words)
    if len(runs) > 1 or given.multirun or resources.address:
        from distopt.config.combinations import plugin_words
        from distopt.runner.plugin import Plugin
        from distopt.search.equal_time import plan_sweep_time

        chosen = plugin_words(words, given.config_dir, given.config_name)
        if chosen is not None and own:
            raise ConfigError(f"{own[-1]}: hydra/launcher decides how many runs are made at a time; leave it out")
        plugin = None if chosen is None else Plugin(chosen, given.config_dir, given.config_name)
        if timing := plan_sweep_time(runs, partial(_carry_out, resources, plugin)).to_args():
            runs = expand([*words, *timing])
        return _run_several(runs, arguments, resources, plugin)
    if own:
        raise ConfigError(f"{own[-1]}: applies only to a sweep, and this is a single run; add -m, or leave it out")
    return _run_one(runs[0].config, arguments, watch)


def _run_one(config: "DictConfig", arguments: list[str], watch: "Watch") -> int:
    """Carry out a single run, and show how it ended."""
    from distopt.system import process

    with _start_cluster_early(config) as begin_end:
        from distopt.runner import run as runner  # imports JAX, while Ray starts
        from distopt.runner.display import Terminal
        from distopt.runs import checkpoints, commands

        finished = runner.run(config, Terminal(), watch, signals=True)
        begin_end()
        commands.record(finished.folder)
        if finished.status in ("interrupted", "failed") and checkpoints.exists(finished.folder):
            process.mute_unread_output()
            say("the run has a checkpoint: repeat the command to resume it", file=sys.stderr)
        _show(finished, arguments)
    return EXIT_CODES.get(finished.status, 1)


@contextmanager
def _start_cluster_early(config: "DictConfig") -> Iterator[Callable[[], None]]:
    """Start the cluster of a run on Ray for a block, and yield the function that lets it end in the background."""
    from omegaconf import OmegaConf

    if OmegaConf.select(config, "launcher.name", throw_on_resolution_failure=False) != "ray":
        yield lambda: None
        return
    early_cluster = import_module("distopt.launchers.ray.early_cluster")
    with early_cluster.started_for(config):
        yield early_cluster.begin_end


def _describe_request(parser: argparse.ArgumentParser, arguments: list[str]) -> int:
    """Print the configuration that the run would get, for `--cfg job`."""
    from omegaconf import OmegaConf

    from distopt.config import compose, recorded

    parser.add_argument("-c", "--cfg", choices=["job"], required=True)
    parser.add_argument("-p", "--package", default="")
    parser.add_argument("--resolve", action="store_true")
    given = parser.parse_intermixed_args(arguments)
    if given.multirun:
        raise ConfigError("--cfg job shows one configuration; leave out -m, and give every key one value")
    config = recorded(given.overrides) or compose(given.overrides, given.config_dir, given.config_name)
    package = "" if given.package == "_global_" else given.package
    if (selected := OmegaConf.select(config, package, default=...)) is ...:
        raise ConfigError(f"--package={package}: no such group or key; give one such as optimizer")
    if not OmegaConf.is_config(selected):
        say(selected)
        return 0
    if package:
        say(f"# @package {package}")
    say(OmegaConf.to_yaml(selected, resolve=given.resolve), end="")
    return 0


def _carry_out(
    resources: "Resources",
    plugin: "Plugin | None",
    configs: Sequence[tuple[str, "DictConfig"]],
    ended: Callable[["End", "Run | None"], None] | None = None,
    *,
    compares: bool = True,
) -> list["End"]:
    """Make labelled runs with Hydra's launcher, if one is chosen, and else with distopt's processes."""
    from distopt.runner.display import Terminal
    from distopt.runner.sweep import Sweep, sweep

    if plugin:
        return Sweep(Terminal(), ended, plugin=plugin.launch, compares=compares).run(configs)
    return sweep(configs, resources, Terminal(), ended, compares=compares)


def _run_several(
    runs: Sequence["Combination"], arguments: list[str], resources: "Resources", plugin: "Plugin | None"
) -> int:
    """Carry out a sweep and print its answer, and after an interruption the command to go on."""
    from distopt.config.combinations import labels
    from distopt.report import ends
    from distopt.report.answer.screen import WIDTH
    from distopt.runner.sweep import FEW
    from distopt.system import process

    def show(end: "End", run: "Run | None") -> None:
        process.mute_unread_output()
        if run and len(runs) <= FEW:
            _draw(run)
        if end.folder and not sys.stdout.isatty():  # for scripts, which may start on a run before the table is there
            say(f"{end.label}: finished before, not repeated\n" * end.before + f"results: {end.folder}", flush=True)

    configs = [*zip(labels(runs), (run.config for run in runs), strict=True)]
    compares = len(runs) > len({run.config.seed for run in runs})
    carried_out = _carry_out(resources, plugin, configs, show, compares=compares)
    code = max(EXIT_CODES.get(end.status, 1) for end in carried_out)
    failures = remarks("table", ends.list_failures(carried_out), WIDTH).splitlines()
    folders = [end.folder for end in carried_out if end.folder]
    statuses = [*failures, ends.count_statuses(carried_out)]
    answer = "\n".join(statuses)
    if folders:
        with optional("no comparison"):
            answer = _conclude_sweep(folders, statuses, runs[0].config, arguments)
    say(answer, flush=True)
    if code == EXIT_CODES["interrupted"]:
        say(f"interrupted; to resume: {shlex.join(['distopt', 'run', *arguments])}", file=sys.stderr)
    return code


def _show(run: "Run", arguments: list[str]) -> None:
    """Print how a run ended, and draw its figures."""
    from distopt.report import ends
    from distopt.system import process

    process.mute_unread_output()
    summary = run.status
    with optional("no summary"):
        summary = ends.summary(run, arguments, columns(None))
    say(summary, flush=True)
    process.hand_back_memory()  # of training, to which matplotlib would add its own
    _draw(run)
    say(f"results: {run.folder}", flush=True)


def _draw(run: "Run") -> None:
    """Draw the figures of a run, which takes longer than to make a short run."""
    with optional("no figures"):
        if len(run.commits):
            from distopt.report.figures import run_plots  # imports matplotlib: nobody waits for that to read the end

            run_plots.plot_run(run, run.folder / "plots")


def _conclude_sweep(folders: Sequence[Path], statuses: Sequence[str], config: Any, arguments: Sequence[str]) -> str:
    """Save the table of a sweep's folder, and return the answer of its own runs, which ends with their `statuses`."""
    from distopt.analysis.comparison.compare import compare_runs
    from distopt.analysis.comparison.question import Question, record_question
    from distopt.analysis.comparison.sources import gather
    from distopt.report.answer.paper import locate_answer, save_answer
    from distopt.report.answer.screen import render_screen

    sources = gather(folders)
    skipped(sources.problems, f"{len(sources.every)} compared")
    record_question(Question.from_config(config), ["run", *arguments], sources.every)
    comparison = compare_runs(sources)
    output = Path(os.path.commonpath([folder.absolute().parent for folder in folders]))
    output = output.relative_to(Path.cwd()) if output.is_relative_to(Path.cwd()) else output
    quoted = shlex.quote(str(output))
    closing_lines = [f"figures: distopt plot {quoted}", f"report: distopt report {quoted}", *statuses]
    with optional("the table is not saved"):
        closing_lines.insert(0, _save_folder_table(output, sources, comparison))
        save_answer(comparison, output)
        closing_lines.insert(1, f"for a paper: {locate_answer(output)}")
    return render_screen(comparison, closing_lines, columns(None), _suggest_tuning(arguments, comparison))


def _suggest_tuning(arguments: Sequence[str], comparison: "Comparison") -> list[str]:
    """Return the command that tunes what a sweep has compared; none if `tune` takes no such request."""
    from distopt.config.request import parse_request, select_sweeps
    from distopt.report.answer.commands import spell_tuning
    from distopt.search.points import list_points

    parser = argparse.ArgumentParser()
    add_arguments(parser)
    given = parser.parse_intermixed_args(arguments)
    try:
        request = parse_request(given.overrides)
        list_points([], request, given.config_dir)
    except ConfigError:
        return []
    if given.config_name != parser.get_default("config_name") or "launcher" in select_sweeps(request):
        return []
    options = ["--config-dir", given.config_dir] if given.config_dir else []
    return spell_tuning(options, given.overrides, comparison.choose_goals())


def _save_folder_table(output: Path, sweep: "Sources", comparison: "Comparison") -> str:
    """Save the table of all runs in a folder, so that earlier sweeps keep their rows; return a line that names it."""
    from distopt.analysis.comparison.sources import gather
    from distopt.report.comparison.compare import compare_runs

    sources = gather([output])
    if {run.folder.resolve() for run in sources.every} <= {run.folder.resolve() for run in sweep.every}:
        return compare.save_tables(comparison, output)
    skipped(sources.problems, f"{len(sources.every)} in the saved table")
    return f"{compare.save_tables(compare_runs(sources), output)}, with earlier runs"

"""What `distopt.run`, `sweep` and `tune` do; `distopt` imports this when one of them is called."""

import warnings
from collections.abc import Sequence
from contextlib import AbstractContextManager
from functools import partial
from os import PathLike
from typing import TYPE_CHECKING, Any

from omegaconf import DictConfig
from rich.console import Console

from distopt import plugins
from distopt.config import combine, compose, from_plain, python, recorded
from distopt.config.combinations import labels
from distopt.config.composition import renew_request
from distopt.errors import ConfigError, listed
from distopt.runner import run as runner
from distopt.runner.display import Terminal, WarningsOnly
from distopt.runs import commands, results
from distopt.runs.unconverged import list_result_warnings
from distopt.system import gpus, secrets
from distopt.trained.run import TrainedRun

if TYPE_CHECKING:
    import pandas as pd

    from distopt.analysis.tuning.result import TuningResult

Folder = str | PathLike[str] | None


class Runs(list[TrainedRun]):
    """The runs of a sweep, in the order of its combinations."""

    @property
    def table(self) -> "pd.DataFrame":
        """Their comparison, as `distopt.compare` returns it."""
        from distopt.report.comparison.compare import compare

        return compare(self)

    def __repr__(self) -> str:
        """Return the number of runs, their optimizers and their place."""
        names = dict.fromkeys(plugins.short(each.optimizer) for each in self)
        folders = dict.fromkeys(str(each.folder.parent) for each in self)
        return f"<{len(self)} run{'s' * (len(self) != 1)} of {listed(names, 5)}, in {listed(folders, 1)}>"


@secrets.concealed()
@gpus.withheld()
@plugins.frozen()
def run(parts: Sequence[Any], folder: Folder) -> TrainedRun:
    """See `distopt.run`."""
    if python.is_whole(config := parts[0]):
        if any(parts[1:]) or folder:
            raise ConfigError("a whole configuration takes no overrides; change it, as in {**run.config, 'seed': 1}")
        whole = config if isinstance(config, DictConfig) else from_plain(config)
        return _train_with_warnings(renew_request(whole))
    given = python.command(parts, folder)
    with _recording(["run"], given):
        finished = _train_with_warnings(recorded(given.words) or compose(*given))
        commands.record(finished.folder)
    return finished


def _train_with_warnings(config: Any) -> TrainedRun:
    console = WarningsOnly()
    finished = runner.run(config, console)
    for warning in list_result_warnings(finished):
        console.print(f"warning: {warning}")
    if not finished.finished:
        console.print(f"warning: {finished.status}: {finished.info['reason']}")
    return TrainedRun.of(finished, trust_code=True)


@secrets.concealed()
@gpus.withheld()
@plugins.frozen()
def sweep(parts: Sequence[Any], folder: Folder, progress: bool) -> Runs:
    """See `distopt.sweep`."""
    from distopt.analysis.comparison.question import Question, record_question
    from distopt.runner.resources import read_resources
    from distopt.runner.sweep import NOT_STARTED
    from distopt.runner.sweep import sweep as carry_out
    from distopt.search.equal_time import plan_sweep_time

    given = python.command(parts, folder, several=True)
    resources, words = read_resources(given.words)
    if resources.address is None:  # a script need not be safe to import in other processes
        resources = resources._replace(processes=resources.processes or 1)
    runs = combine(words, given.folder)
    make_runs = partial(carry_out, resources=resources, console=_console(progress))
    if timing := plan_sweep_time(runs, make_runs).to_args():
        runs = combine([*words, *timing], given.folder)
    labelled = [*zip(labels(runs), (each.config for each in runs), strict=True)]
    with _recording(["run", "-m"], given):
        ends = make_runs(labelled)
    if any(end.status in ("interrupted", NOT_STARTED) for end in ends):
        raise KeyboardInterrupt
    if not any(end.folder for end in ends):
        raise ConfigError([*dict.fromkeys(str(end.reason) for end in ends)])
    if failed := [f"{end.label} ({end.reason})" for end in ends if end.status == "failed"]:
        warnings.warn(f"{len(failed)} of {len(ends)} runs failed: {listed(failed, 3)}", stacklevel=5)
    made = Runs(TrainedRun.of(results.load(end.folder), not end.before) for end in ends if end.folder)
    record_question(Question.from_config(runs[0].config), ["run", "-m", *given.words], made)
    return made


@secrets.concealed()
@gpus.withheld()
@plugins.frozen()
def tune(parts: Sequence[Any], folder: Folder, progress: bool) -> "TuningResult":
    """See `distopt.tune`."""
    from distopt.commands.tune import report_study, report_tuning
    from distopt.search.study.file import split_name
    from distopt.search.tune import plan_study
    from distopt.search.tuning.search import Interrupted

    given = python.command(parts, folder, several=True)
    try:
        with _recording(["tune"], given):
            name, overrides = split_name(given.words)
            if not name:
                return report_tuning(overrides, given.folder, _console(progress))
            study = plan_study(name, overrides, given.folder)
            return report_study(study, _console(progress))
    except Interrupted:
        raise KeyboardInterrupt from None


def _recording(command: Sequence[str], given: python.Command) -> AbstractContextManager[None]:
    """Return a context in which runs record the command line that does the same as a call."""
    options = ["--config-dir", given.folder] if given.folder else []
    return commands.recording([*command, *given.words, *options])


def _console(progress: bool) -> Console:
    return Terminal() if progress else Console(quiet=True)

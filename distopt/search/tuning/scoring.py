"""From the settings that a search asks for to their runs and scores."""

import gc
import json
from collections.abc import Sequence
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

import numpy as np
from omegaconf import DictConfig
from rich.console import Console

from distopt.analysis.goal import Goal, Score
from distopt.analysis.tuning.tuned import Trial
from distopt.errors import DistoptError
from distopt.metrics.convergence import Curve
from distopt.plugins.sources import compute_once
from distopt.runner.executor.interface import Interrupted, current
from distopt.runner.progress import current_progress
from distopt.runner.sweep import End, Sweep
from distopt.runs import results
from distopt.runs.identity import describe_change, find_changes
from distopt.runs.results import Run
from distopt.schema.costs import COSTS, TIME
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.economy import Economy
from distopt.search.tuning.journal import turn
from distopt.search.tuning.settings import Settings
from distopt.search.tuning.trials import Trials, compute_value, open_studies

DECIDE_DATA = ("dataset", "held_out")


class Task(NamedTuple):
    """A search to make."""

    contender: Contender
    settings: Settings
    goal: Goal
    search: int = 0
    economy: Economy = Economy()
    start: Overrides | None = None  # the best setting of a neighbour


def _require_same_data(run: Run) -> Run:
    """Return a run; raise DistoptError if an earlier one of this command had the same settings and other data."""
    contents = {key: content for key, content in run.info["contents"].items() if key.startswith("dataset.")}
    settings = json.dumps([str(run.folder.parent), *map(run.config.get, DECIDE_DATA)], sort_keys=True)
    first = compute_once(("data of a search", settings), lambda: contents)
    if changes := find_changes(first, contents):
        raise DistoptError(
            f"{run.folder}: was trained with {describe_change(changes[0], run.config)} than earlier runs of this "
            "search; let your data function give the same samples at every call, and edit no file while it runs"
        )
    return run


class Scorer:
    """Makes the runs of a task: with the executor whose `map` has called it, or else in this process."""

    def __init__(self, task: Task, console: Console) -> None:
        self._task, self._console = task, console
        self._fresh: dict[Path, Run] = {}
        self._curves: dict[str, Curve] = {}
        self._has_trained = False
        self._here = Sweep(None, self._keep)

    def scores(self, asked: Sequence[Overrides], seeds: range, goal: Goal, part: str) -> list[tuple[Score, ...]]:
        """Make the runs of some settings with every seed, evaluated on a part of the held-out samples.

        Raises:
            Interrupted: by a stop signal.
            DistoptError: the machine failed a run, and so did its repetition; or the output stays unwritable.
        """
        contender, budget = self._task.contender, self._task.goal.budget
        common = {"held_out": part if goal.split == "validation" and not goal.whole else None}
        every = [
            budget.merge(self._task.economy.of_all, setting, common, {"seed": seed})
            for setting in asked
            for seed in seeds
        ]
        configs = [(f"{contender.label} {overrides}", contender.config(overrides)) for overrides in every]
        if not configs:
            return [() for _ in asked]
        sweep = self._sweep(len(configs))
        ends = self._make(sweep, configs)
        for index, end in enumerate(ends):
            if end.is_by_machine:
                ends[index] = self._repeat_run(sweep, configs[index], end)
        for reason in dict.fromkeys(end.reason for end in ends if end.status == "failed"):
            self._print(f"{contender.label}: a run failed: {reason}", "red")
        runs = (self._fresh.pop(end.folder, None) or results.load(end.folder) if end.folder else None for end in ends)
        scores = [goal.score(run and _require_same_data(run)) for run in runs]
        return [tuple(scores[i : i + len(seeds)]) for i in range(0, len(scores), len(seeds))]

    def read_curve(self, score: Score) -> Curve | None:
        """Return the evaluations of a run over its time; None if it is not stored."""
        if score.folder is None:
            return None
        if score.folder not in self._curves:
            goal = self._task.goal
            self._curves[score.folder] = results.load(score.folder).trace_metric(goal.metric.name, goal.split)
        return self._curves[score.folder]

    def _make(self, sweep: Sweep, configs: Sequence[tuple[str, DictConfig]]) -> list[End]:
        ends = sweep.run(configs)
        if sweep.is_interrupted:
            raise Interrupted
        return ends

    def _repeat_run(self, sweep: Sweep, config: tuple[str, DictConfig], first: End) -> End:
        """Repeat by itself a run that the machine has failed, since that says nothing about its setting.

        Any second failure stops the search: even a refusal may follow from the first, as from a lost node.
        """
        self._print(f"warning: {first.label}: is repeated, since it failed: {first.reason}", "yellow")
        if first.folder:
            self._fresh.pop(first.folder, None)
        gc.collect()  # the arrays of the failed run
        (end,) = self._make(sweep, [config])
        if end.status == "failed":
            remedy = "a failure of the machine is no score: remove its cause, and repeat the command to resume"
            raise DistoptError(f"{end.label}: {end.reason}\n{remedy}")
        return end

    def _sweep(self, runs: int) -> Sweep:
        """Return what makes some runs: the executor's processes, or this one."""
        executor = current.get()
        if executor is None or not executor.accepts(runs):
            return self._here
        return Sweep(None, self._keep, processes=executor.slots, executor=executor)

    def _keep(self, end: End, run: Run | None) -> None:
        if run and end.folder:
            self._fresh[end.folder] = run
            self._has_trained = True

    def note(self, trial: Trial, origin: str) -> None:
        """Add a trial to the journal."""
        study = self._study
        with turn(self._folder):
            study.note(trial.setting, compute_value(trial, self._task.goal), origin)

    @cached_property
    def _study(self) -> Trials:
        return open_studies([self._task.contender], self._task.settings, self._task.search)[0]

    @cached_property
    def _folder(self) -> Path:
        return Path(self._task.contender.config().output)

    def count_trials(self, trials: int) -> None:
        """Advance the progress line by the trials or final runs that were made since the last call."""
        current_progress().advance(trials, reused=not self._has_trained)
        self._has_trained = False

    def log(self, what: str, setting: Overrides, scores: Sequence[Score]) -> None:
        """Write a line with what a setting is worth to the log of trials."""
        contender, settings, goal, search, *_ = self._task
        value = goal.value(scores)
        unit = "s" if goal.axis == TIME else COSTS[goal.axis].noun
        told = f"{value:.4g}" if goal.target is None else f"{value:.4g} {unit}"
        if not np.isfinite(value):
            unscored = next(each for each in scores if each.ending != "scored")
            told = "unstable" if unscored.unstable and unscored.ending == "missed" else unscored.ending
        which = f" (search {search + 1})" if settings.searches > 1 else ""
        current_progress().continue_log(f"{contender.label}{which}, {what}: {setting}: {told}")

    def _print(self, line: str, style: str) -> None:
        self._console.print(line, style=style, markup=False, soft_wrap=True, highlight=False)

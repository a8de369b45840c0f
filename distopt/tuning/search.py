"""The search: trials of all contenders, the choice of a setting for each, and the runs that report it."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import numpy as np
from rich.console import Console

from distopt import config as configuration
from distopt.choices import resolve
from distopt.config.validation import CHECKS
from distopt.datasets.dataset import Dataset, length
from distopt.errors import ConfigError, listed
from distopt.runner.run import check
from distopt.runner.sweep import NOT_STARTED, Sweep
from distopt.runs import results
from distopt.runs.results import Run
from distopt.settings import problem
from distopt.training import building, devices
from distopt.tuning.contenders import Contender
from distopt.tuning.goal import Goal
from distopt.tuning.journal import journal, turn
from distopt.tuning.settings import KEPT, REFERENCE, Settings
from distopt.tuning.trials import AT_RANDOM, Trials

Runs = tuple[Run | None, ...]  # one per seed; None: it has no folder


class Tuned(NamedTuple):
    """What is known of a contender after its trials."""

    contender: Contender
    trials: dict[tuple[str, ...], Runs]  # by their settings, as overrides
    chosen: tuple[str, ...] | None = None  # the best of them; None: not one finished, or reached the target
    final: Runs = ()  # with the chosen settings
    heats: tuple[Runs, ...] = ()  # shorter ones, which decided what trials there are

    @property
    def finished(self) -> bool:
        """Whether there is a choice, and the runs that report it finished."""
        return self.chosen is not None and all(run is not None and run.finished for run in self.final)


class Interrupted(Exception):
    """Ctrl-C ended the runs."""


def goal_of(contenders: Sequence[Contender], settings: Settings) -> Goal:
    """Build the experiment of every contender, and return what they are tuned for.

    Raises:
        DistoptError: an experiment that cannot run, no such metric, or a reference that is not tuned.
    """
    labels = [contender.label for contender in contenders]
    if settings.reference and resolve("optimizer", settings.reference, labels) not in labels:
        raise ConfigError(f"reference={settings.reference}: is not tuned here; choose from {listed(labels)}")
    data: Dataset | str | None = "load"
    for contender in contenders:
        config = configuration.validate(contender.config())
        devices.ask(config)
        built = building.build(config, data)
        check([built])
        data = built.dataset
        known = {metric.name: metric for metric in built.evaluated}
        if settings.metric and settings.metric not in known:
            raise ConfigError(f"metric={settings.metric}: no such metric; choose from {listed(known)}")
    metric = known[settings.metric or next(iter(known))]
    if settings.share and metric.vanishes:
        raise ConfigError(
            f"target={settings.target}: {metric.name} goes to 0, of which there is no share; give a value"
        )
    value = None if settings.share else settings.target
    if metric.name == "accuracy" and (told := problem("metric=accuracy target", value, CHECKS["stop.accuracy"])):
        raise ConfigError(told)
    split = "validation" if built.dataset and length(built.dataset.validation) else "train"
    target = None if value is None else float(value)
    within = None if isinstance(settings.within, str) else settings.within
    return Goal(metric, split, target, within)


class Search:
    """Tunes contenders; what is finished is found in the folder of the runs and not repeated."""

    def __init__(self, contenders: Sequence[Contender], settings: Settings, goal: Goal, console: Console) -> None:
        """Find or begin the journal; `goal` is that of `goal_of`.

        Raises:
            ResultsError: the journal is another file, or cannot be written.
        """
        self._settings, self._console, self.goal = settings, console, goal
        labels = [contender.label for contender in contenders]
        self._reference = labels.index(resolve("optimizer", settings.reference, labels)) if settings.reference else 0
        config = contenders[0].config()
        self._seed, self.folder = config.seed, Path(config.output)
        storage, tuned_for = journal(self.folder), f"{settings.metric} {settings.target}"
        tuned_for += f" {settings.within}" if settings.within else ""
        with turn(self.folder):
            self._trials = [Trials(each, storage, settings.sampler, tuned_for) for each in contenders]

    def run(self) -> list[Tuned]:
        """Carry out all trials, choose a setting for every contender, and report it by runs of their own.

        Raises:
            Interrupted: the runs were interrupted; they go on when this is called again.
        """
        tried: list[dict[tuple[str, ...], Runs]] = [{} for _ in self._trials]
        self._heats: list[list[Runs]] = [[] for _ in self._trials]
        done = 0
        while done < self._settings.trials:
            upto = self._settings.trials
            if self._settings.sampler == "tpe":  # which learns from every trial
                upto = min(upto, max(AT_RANDOM, done + 1))
            self._try(range(done, upto), tried)
            done = upto
        if self._settings.derived:
            self._derive(tried)
        return self._report(
            [
                Tuned(trials.contender, runs, self._best(runs), heats=tuple(heats))
                for trials, runs, heats in zip(self._trials, tried, self._heats, strict=True)
            ]
        )

    def _try(self, numbers: range, tried: Sequence[dict[tuple[str, ...], Runs]]) -> None:
        """Carry out trials of every contender, and add their runs to `tried`."""
        with turn(self.folder):
            for trials in self._trials:
                trials.ask(numbers.stop)
        numbered = [(i, number) for i in range(len(self._trials)) for number in numbers]
        for share in self._settings.heats:
            numbered = self._halve(numbered, share)
        made = self._carry_out(numbered)
        with turn(self.folder):  # another process may note the same
            for (i, number), runs in made.items():
                tried[i][self._trials[i].words(number)] = runs
                value = self.goal.score(runs)
                self._trials[i].tell(number, value if self.goal.lower else -value)

    def _halve(self, numbered: Sequence[tuple[int, int]], share: float) -> list[tuple[int, int]]:
        """Carry out trials with a share of the budget, and return the best third of each contender's.

        Last values decide, as no target may be in reach yet.
        """
        goal, made = self.goal._replace(target=None, within=None), self._carry_out(numbered, share)
        kept = []
        for i in range(len(self._trials)):
            own = {number: runs for (j, number), runs in made.items() if j == i}
            self._heats[i] += own.values()
            order = sorted(own, key=lambda number: goal.worse(goal.score(own[number]), 0.0))
            kept += [(i, number) for number in sorted(order[: -(-len(order) // KEPT)])]
        return kept

    def _carry_out(self, numbered: Sequence[tuple[int, int]], share: float = 1.0) -> dict[tuple[int, int], Runs]:
        """Carry out trials, each given by its contender and its number, with a share of the budget."""
        short = [trials.contender.shortened(share) if share < 1 else () for trials in self._trials]
        asked = [(self._trials[i].contender, (*self._trials[i].words(number), *short[i])) for i, number in numbered]
        made = self._make(asked, range(self._seed, self._seed + self._settings.seeds), "validation")
        return dict(zip(numbered, made, strict=True))

    def _report(self, found: Sequence[Tuned]) -> list[Tuned]:
        """Return what was found with the final runs: seeds that no trial had, on the other held-out samples."""
        first = self._seed + self._settings.seeds
        asked = [(each.contender, each.chosen) for each in found if each.chosen is not None]
        made = iter(self._make(asked, range(first, first + self._settings.final_seeds), "test"))
        return [each if each.chosen is None else each._replace(final=next(made)) for each in found]

    def _make(self, asked: Sequence[tuple[Contender, tuple[str, ...]]], seeds: range, part: str) -> list[Runs]:
        """Carry out runs of some settings with every seed, evaluated on a part of the held-out samples."""
        part = part if self.goal.split == "validation" else "null"
        configs = [
            (" ".join([each.label, *words, f"seed={seed}"]), each.config(*words, f"held_out={part}", f"seed={seed}"))
            for each, words in asked
            for seed in seeds
        ]
        if not configs:
            return []
        few = self._settings.seeds  # of a trial: final runs need no new programs if as many train together
        most = few if len(seeds) > few and len(seeds) % few == 0 else None
        ends = Sweep(self._console, processes=self._settings.processes, together=most).run(configs)
        if any(end.status in ("interrupted", NOT_STARTED) for end in ends):
            raise Interrupted
        runs = [results.load(end.folder) if end.folder else None for end in ends]
        return [tuple(runs[i : i + len(seeds)]) for i in range(0, len(runs), len(seeds))]

    def _best(self, tried: Mapping[tuple[str, ...], Runs]) -> tuple[str, ...] | None:
        """Return the best setting, the first of equal ones; None if none is worth anything."""
        scores = {words: self.goal.score(runs) for words, runs in tried.items()}
        best = min(scores, key=lambda words: self.goal.worse(scores[words], 0.0))
        return best if np.isfinite(scores[best]) else None

    def _derive(self, tried: Sequence[Mapping[tuple[str, ...], Runs]]) -> None:
        """Take what the reference reached with its best setting as the target, and its time as the limit.

        If no trial of it finished, the next contender of which one did takes its place; without any nothing is derived.
        """
        settings, labels = self._settings, [trials.contender.label for trials in self._trials]
        best = [self._best(runs) for runs in tried]
        there = [i for i in (self._reference, *range(len(best))) if best[i] is not None]
        if not there:
            return
        if there[0] != self._reference:
            told = f"no trial of {labels[self._reference]} has finished; {labels[there[0]]} takes its place"
            self._console.print(f"{settings.derived}: {told}", style="yellow")
        runs = [run for run in tried[there[0]][best[there[0]] or ()] if run]
        if settings.share is not None:
            self.goal = self.goal._replace(target=self.goal.share(runs, settings.share))
        if settings.within == REFERENCE:
            self.goal = self.goal._replace(within=float(np.mean([run.summary["time_s"] for run in runs])))
        self._console.print(f"{settings.derived}: tuned for {self.goal.words}")

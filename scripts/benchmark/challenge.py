"""The challenge of a workload's leaders and runners-up, and of one worker; see `scripts.tools.challenge`."""

from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from itertools import product
from pathlib import Path
from typing import Any

import numpy as np
from rich.console import Console

from distopt.analysis.benchmark import speedups
from distopt.analysis.benchmark.searches import ONE_WORKER, Attempt, Searched
from distopt.analysis.benchmark.standings import rank_ratios
from distopt.analysis.goal import DEADLINE
from distopt.analysis.tuning.tuned import SEARCHES
from distopt.config import validate
from distopt.runner.display import Terminal
from distopt.runner.executor.interface import Executor
from distopt.schema.overrides import Overrides
from distopt.search.advice import ladder
from distopt.search.advice.baseline import LABEL
from distopt.search.advice.ladder import Rung
from distopt.search.advice.timing import Timing
from distopt.search.benchmark import conditions, protocol, schedule
from distopt.search.benchmark.conditions import Condition
from distopt.search.benchmark.definition import Benchmark
from distopt.search.benchmark.protocol import Entry
from distopt.search.benchmark.request import Request
from distopt.search.benchmark.stored import locate_search, write_search
from distopt.search.tuning.search import Search, Task
from distopt.search.tuning.starts import WINDOW
from scripts.benchmark.records import Row, store_rows
from scripts.tools import challenge
from scripts.tools.challenge import DIMENSIONS, PLACES, REPLACES, Defender, Timed

SEARCH = 100  # the number of a search whose seeds no baseline has


def locate_trials(folder: Path, benchmark: Benchmark, workload: str, method: Overrides) -> Path:
    """Return the file of the trials that challenged a method."""
    name = locate_search(benchmark, workload, method, 0).name.removesuffix("-1.json")
    return folder / "challenge" / workload / f"{name}.json"


def locate_outcome(folder: Path, workload: str) -> Path:
    """Return the file with a row for each challenged method of a workload."""
    return folder / "challenge" / f"{workload}.json"


def select_defenders(benchmark: Benchmark, baselines: Sequence[Searched]) -> list[list[Searched]]:
    """Return the searches of one worker, and of each method that is first or second under some condition."""
    rows = speedups.tabulate_speedups(baselines, [*benchmark.clusters], benchmark.ratios, baselines[0].problem.target)
    labels = {LABEL}
    for _, on_cluster in rows.groupby("cluster"):
        labels |= {place.name for standings in rank_ratios(on_cluster) for place in standings.places[:PLACES]}
    ordered = dict.fromkeys(searched.optimizer for searched in baselines if searched.optimizer in labels)
    return [[searched for searched in baselines if searched.optimizer == label] for label in ordered]


def time_searches(benchmark: Benchmark, searches: Sequence[Searched]) -> dict[Condition, Timed]:
    """Return a method's median steps under each condition in which it reaches the target, with its fastest setting."""
    (by_search,) = speedups.collect_crossings(searches, searches[0].problem.target).values()
    timed = {}
    for cluster, (index, ratio) in product(benchmark.clusters, enumerate(benchmark.ratios)):
        choices = [speedups.choose_setting(settings, cluster, index) for settings in by_search]
        steps = float(np.median(speedups.stack_times(choices, max(len(choice.times) for choice in choices))))
        fastest = min(choices, key=lambda choice: choice.steps).crossings
        if fastest and np.isfinite(steps):
            setting = Overrides.parse(fastest.result.setting).select("optimizer", "local")
            timed[Condition(cluster, ratio)] = Timed(setting, steps)
    return timed


class Trainer:
    """Trains the challengers of a method on the ideal cluster, and times them under the conditions."""

    def __init__(self, entry: Entry, searches: Sequence[Searched], console: Console) -> None:
        self._entry, self._searches, self._console = entry, searches, console
        self._is_alone = entry.method == ONE_WORKER
        self._compute_paces = cache(self._compute_paces_of)

    def read_values(self, setting: Overrides) -> dict[str, Any] | None:
        """Return the hyperparameters that the method's name leaves open; None if a setting is not valid."""
        if not self._entry.contender.accepts(setting):
            return None
        fixed = {WINDOW, protocol.ON_PULL} if self._is_alone else self._entry.method.keys()
        values = challenge.read_hyperparameters(validate(self._entry.contender.config(setting)))
        return {key: value for key, value in values.items() if key not in fixed}

    def measure_run(self, setting: Overrides, number: int, limits: Mapping[Condition, float]) -> dict[Condition, float]:
        """Return the steps that a run takes under each condition; it ends when it is beyond all their limits."""
        paces = {key: pace for key, pace in self._compute_paces(setting[WINDOW]).items() if key in limits}
        if not paces:
            return {}
        deadline_s = self._count_seconds(setting, max(limits[key] / pace for key, pace in paces.items()))
        limited = setting.merge(ladder.evaluations(deadline_s / ladder.FACTOR), {DEADLINE: f"{deadline_s:.3g}"})
        (score,) = self._open_search(SEARCH).measure([limited], number, 1, "validation")[0].scores
        updates = max(1.0, score.updates) if score.ending == "scored" else np.inf
        return {key: updates * pace for key, pace in paces.items()}

    def train_final_runs(self, setting: Overrides, steps: Mapping[Condition, float], searched: Searched) -> Searched:
        """Return a search that holds only a challenger's runs on its final seeds; `steps` are expected."""
        entry, settings = self._entry, self._entry.plan.question.settings
        condition, expected = next(iter(steps.items()))
        expected_s = self._count_seconds(setting, expected / self._compute_paces(setting[WINDOW])[condition])
        limited = setting.merge(
            ladder.evaluations(expected_s / ladder.EARLY), {DEADLINE: f"{ladder.FACTOR * expected_s:.3g}"}
        )
        search = self._open_search(searched.search)
        final = search.measure([limited], settings.seeds, settings.final_seeds, "validation")[0].scores
        scores = tuple(score for score in final if score.ending == "scored")
        inner = entry.contender.config(setting).local.name
        rung = Rung(int(setting[WINDOW]), (), setting, scores, 0, inner=inner, final=final)
        if self._is_alone:
            results = [conditions.time_one_worker(entry.benchmark, entry.plan, rung)]
        else:
            first_seed = entry.plan.experiment.seed + SEARCHES * searched.search
            clusters = [*entry.benchmark.clusters]
            results, _ = conditions.time_method(
                entry.benchmark, entry.plan, [rung], clusters, first_seed, self._console
            )
        return searched._replace(attempts=[Attempt(rung.window, 0, "scored", str(setting), inner)], results=results)

    def _open_search(self, number: int) -> Search:
        plan = self._entry.plan
        return Search(Task(self._entry.contender, plan.question.settings, plan.goal, number), self._console)

    def _count_seconds(self, setting: Overrides, updates: float) -> float:
        """Return the time of some updates on the ideal cluster."""
        experiment = self._entry.plan.build(validate(self._entry.contender.config(setting)))
        return Timing.of(experiment).seconds(max(1.0, updates), 0)

    def _compute_paces_of(self, window: str) -> dict[Condition, float]:
        """Return a window's steps per update, also where that only estimates a time."""
        benchmark = self._entry.benchmark
        if self._is_alone:
            stored = self._searches[0].results[0].paces
            return {Condition(name, ratio): stored[name][0] or np.inf for name in stored for ratio in benchmark.ratios}
        paces = conditions.compute_paces(benchmark, self._entry.plan, Overrides({WINDOW: window}))
        return {condition: pace.steps for condition, pace in paces.items()}


def count_trials(searches: Sequence[Searched]) -> int:
    """Return the trials of all searches of a method."""
    return sum(attempt.trials for searched in searches for attempt in searched.attempts)


def list_trials(entry: Entry, searches: Sequence[Searched], console: Console) -> Iterator[Row]:
    """Yield a row for each trial. A challenger's has the steps that it is expected to take, by condition."""
    trainer, published = Trainer(entry, searches, console), time_searches(entry.benchmark, searches)
    if not published:
        return
    defender = Defender(published, trainer.read_values, trainer.measure_run, max(entry.benchmark.windows))
    trials = challenge.run_challenge(defender, count_trials(searches), f"{entry.workload} {searches[0].optimizer}")
    challengers = challenge.choose_challengers(published, trials)
    for trial in trials:
        gain = max((published[key].time / steps for key, steps in trial.times.items()), default=0.0)
        expected = [[*key, round(steps)] for key, steps in trial.times.items() if trial.setting in challengers]
        yield {"setting": str(trial.setting), "runs": trial.runs, "gain": round(gain, 3), "steps": expected}


def measure_challengers(
    entry: Entry, searches: Sequence[Searched], trials: Sequence[Row], console: Console
) -> tuple[list[Searched], Row]:
    """Return a method's searches with the challengers that won on its final seeds, and the row of the outcome."""
    trainer, published = Trainer(entry, searches, console), time_searches(entry.benchmark, searches)
    renewed = [*searches]
    challengers: list[Row] = []
    for trial in (trial for trial in trials if trial["steps"]):
        setting = Overrides.parse(trial["setting"])
        expected = {Condition(cluster, ratio): steps for cluster, ratio, steps in trial["steps"]}
        finals = [trainer.train_final_runs(setting, expected, searched) for searched in searches]
        timed = time_searches(entry.benchmark, finals)
        gains = {key: published[key].time / timed[key].time for key in published if key in timed}
        challengers.append({"setting": trial["setting"], "gain": round(max(gains.values(), default=0.0), 3)})
        if challengers[-1]["gain"] >= REPLACES:
            renewed = [*map(_add_challenger, renewed, finals)]
    varied = {key for timed in published.values() for key in trainer.read_values(timed.setting) or ()}
    outcome = {"optimizer": searches[0].optimizer, "had": count_trials(searches), "trials": len(trials)}
    return renewed, outcome | {"challengers": challengers, "unvaried": sorted(varied - DIMENSIONS.keys())}


def _add_challenger(searched: Searched, final: Searched) -> Searched:
    return searched._replace(
        attempts=[*searched.attempts, *final.attempts], results=[*searched.results, *final.results]
    )


def challenge_workload(request: Request, workload: str, folder: Path) -> None:
    """Challenge a workload's baselines unless that has an outcome, and store them with the challengers that won.

    No baseline changes before all have been challenged, so that their order does not decide who is.
    """
    benchmark, request = request.benchmark, request._replace(workloads=[workload])
    if locate_outcome(folder, workload).exists():
        return
    shared = request.data.merge({"output": str(request.output / workload)})
    defenders = select_defenders(benchmark, schedule.read_baselines(request))
    entries = [protocol.enter_method(benchmark, workload, searches[0].method, shared) for searches in defenders]

    def challenge_method(entry: Entry, searches: Sequence[Searched], console: Console) -> tuple[list[Searched], Row]:
        path = locate_trials(folder, benchmark, workload, entry.method)
        trials = store_rows(path, lambda: list_trials(entry, searches, console))
        return measure_challengers(entry, searches, trials, console)

    with Executor(request.resources, Terminal(), [entry.contender.config() for entry in entries]) as executor:
        outcomes = executor.map(challenge_method, [*zip(entries, defenders, strict=True)])
    for renewed, _ in outcomes:
        for searched in renewed:
            write_search(benchmark, searched)
    store_rows(locate_outcome(folder, workload), lambda: [row for _, row in outcomes])

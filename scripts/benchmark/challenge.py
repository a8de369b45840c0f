"""The challenge of a workload's leaders and runners-up, and of one worker; see `scripts.tools.challenge`."""

from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from itertools import product
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from rich.console import Console

from distopt.advice.benchmark import conditions, protocol, schedule
from distopt.advice.benchmark.conditions import Condition
from distopt.advice.benchmark.definition import Benchmark
from distopt.advice.benchmark.protocol import Entry
from distopt.advice.benchmark.request import Request
from distopt.advice.benchmark.stored import locate_search, write_search
from distopt.advice.benchmark_analysis import speedups
from distopt.advice.benchmark_analysis.searches import ONE_WORKER, Attempt, Searched
from distopt.advice.benchmark_analysis.standings import rank_ratios
from distopt.advice.search import ladder
from distopt.advice.search.baseline import LABEL
from distopt.advice.search.ladder import Rung
from distopt.advice.search.timing import Timing
from distopt.analysis.goal import DEADLINE
from distopt.analysis.tuning.tuned import SEARCHES
from distopt.config import validate
from distopt.runner.display import Terminal
from distopt.runner.executor.interface import Executor
from distopt.schema.overrides import Overrides
from distopt.search.tuning.search import Search, Task
from distopt.search.tuning.starts import WINDOW
from scripts.benchmark.records import Row, store_rows
from scripts.tools import challenge
from scripts.tools.challenge import DIMENSIONS, PLACES, PROMISING, REPLACES, Defender, Timed

SEARCH = 100  # the number of a search whose seeds no baseline has


def locate_trials(folder: Path, entry: Entry, kind: str) -> Path:
    """Return the file of the random or the borrowed trials that challenged a method."""
    name = locate_search(entry.benchmark, entry.workload, entry.method, 0).name.removesuffix("-1.json")
    return folder / "challenge" / entry.workload / f"{name}-{kind}.json"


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
    label, crossings = searches[0].optimizer, speedups.collect_crossings(searches, searches[0].problem.target)
    timed = {}
    for cluster, (index, ratio) in product(benchmark.clusters, enumerate(benchmark.ratios)):
        choices = speedups.choose_settings(crossings, cluster, index)
        steps = float(np.median(speedups.collect_times(choices)[label].seconds))
        fastest = min(choices[label], key=lambda choice: choice.steps).crossings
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
        """Return a search that holds only a challenger's runs on its final seeds.

        `steps` are expected where it promises a gain. If it cannot be re-timed, it is trained under these conditions.
        """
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
            results, _ = conditions.time_method(entry.benchmark, entry.plan, [rung], steps, first_seed, self._console)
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


def list_trials(
    entry: Entry, searches: Sequence[Searched], draws: int, winners: Sequence[Overrides], console: Console
) -> Iterator[Row]:
    """Yield a row for each trial: those that borrow from other methods' winners, and so many random ones.

    A challenger's row has the steps that it is expected to take under each condition where it promises a gain.
    """
    trainer, published = Trainer(entry, searches, console), time_searches(entry.benchmark, searches)
    if not published:
        return
    defender = Defender(published, trainer.read_values, trainer.measure_run, max(entry.benchmark.windows))
    borrowed = challenge.borrow_settings(defender, winners)
    trials = challenge.run_challenge(defender, draws, f"{entry.workload} {searches[0].optimizer}", borrowed)
    challengers = challenge.choose_challengers(published, trials)
    for trial in trials:
        gain = max((published[key].time / steps for key, steps in trial.times.items()), default=0.0)
        promising = {key: steps for key, steps in trial.times.items() if PROMISING * steps <= published[key].time}
        expected = [[*key, round(steps)] for key, steps in promising.items() if trial.setting in challengers]
        yield {"setting": str(trial.setting), "runs": trial.runs, "gain": round(gain, 3), "steps": expected}


class ChallengedMethod(NamedTuple):
    """A baseline, and the outcome of its challenge so far."""

    entry: Entry
    searches: Sequence[Searched]  # as the protocol left them; all gains are over these
    renewed: Sequence[Searched]  # the same with the challengers that won
    trials: int = 0
    challengers: Sequence[Row] = ()

    @property
    def winners(self) -> list[Overrides]:
        """The settings of the challengers that won."""
        return [Overrides.parse(row["setting"]) for row in self.challengers if row["gain"] >= REPLACES]


def measure_challengers(method: ChallengedMethod, trials: Sequence[Row], console: Console) -> ChallengedMethod:
    """Return a method after the challengers among some further trials have been trained on its final seeds."""
    benchmark, trainer = method.entry.benchmark, Trainer(method.entry, method.searches, console)
    published = time_searches(benchmark, method.searches)
    renewed, challengers = method.renewed, [*method.challengers]
    for trial in (trial for trial in trials if trial["steps"]):
        setting = Overrides.parse(trial["setting"])
        expected = {Condition(cluster, ratio): steps for cluster, ratio, steps in trial["steps"]}
        finals = [trainer.train_final_runs(setting, expected, searched) for searched in method.searches]
        timed = time_searches(benchmark, finals)
        gains = {key: published[key].time / timed[key].time for key in published if key in timed}
        challengers.append({"setting": trial["setting"], "gain": round(max(gains.values(), default=0.0), 3)})
        if challengers[-1]["gain"] >= REPLACES:
            renewed = [*map(_add_challenger, renewed, finals, strict=True)]
    return method._replace(renewed=renewed, trials=method.trials + len(trials), challengers=challengers)


def _add_challenger(searched: Searched, final: Searched) -> Searched:
    return searched._replace(
        attempts=[*searched.attempts, *final.attempts], results=[*searched.results, *final.results]
    )


def try_random_settings(folder: Path, method: ChallengedMethod, console: Console) -> ChallengedMethod:
    """Challenge a method with as many random trials as its searches had."""
    path, draws = locate_trials(folder, method.entry, "random"), count_trials(method.searches)
    trials = store_rows(path, lambda: list_trials(method.entry, method.searches, draws, [], console))
    return measure_challengers(method, trials, console)


def try_borrowed_settings(
    folder: Path, method: ChallengedMethod, rivals: Sequence[ChallengedMethod], console: Console
) -> ChallengedMethod:
    """Challenge a method with what won for the others, so that no side alone has a lucky draw."""
    path = locate_trials(folder, method.entry, "borrowed")
    winners = [winner for rival in rivals if rival is not method for winner in rival.winners]
    trials = store_rows(path, lambda: list_trials(method.entry, method.renewed, 0, winners, console))
    return measure_challengers(method, trials, console)


def summarize_outcome(method: ChallengedMethod) -> Row:
    """Return a method's row in the outcome of a workload's challenge."""
    trainer = Trainer(method.entry, method.searches, Terminal())
    published = time_searches(method.entry.benchmark, method.searches)
    hyperparameters = {key for timed in published.values() for key in trainer.read_values(timed.setting) or ()}
    return {
        "optimizer": method.searches[0].optimizer,
        "had": count_trials(method.searches),
        "trials": method.trials,
        "challengers": method.challengers,
        "unvaried": sorted(hyperparameters - DIMENSIONS.keys()),
    }


def enter_defenders(request: Request, workload: str) -> list[ChallengedMethod]:
    """Return the methods that are challenged on a workload, before any trial."""
    benchmark, shared = request.benchmark, request.data.merge({"output": str(request.output / workload)})
    baselines = schedule.read_baselines(request._replace(workloads=[workload]))
    return [
        ChallengedMethod(protocol.enter_method(benchmark, workload, searches[0].method, shared), searches, searches)
        for searches in select_defenders(benchmark, baselines)
    ]


def challenge_workload(request: Request, workload: str, folder: Path) -> None:
    """Challenge a workload's baselines unless that has an outcome, and store them with the challengers that won.

    No baseline changes before all have been challenged, so that their order does not decide who is.
    """
    if locate_outcome(folder, workload).exists():
        return
    methods = enter_defenders(request, workload)
    with Executor(request.resources, Terminal(), [method.entry.contender.config() for method in methods]) as executor:
        methods = executor.map(try_random_settings, [(folder, method) for method in methods])
        methods = executor.map(try_borrowed_settings, [(folder, method, methods) for method in methods])
    for method in methods:
        for searched in method.renewed:
            write_search(request.benchmark, searched)
    store_rows(locate_outcome(folder, workload), lambda: map(summarize_outcome, methods))

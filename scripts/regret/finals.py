"""Regret and error rates of a tuning for final values: `python -m scripts.regret.finals`.

Synchronous SGD and DiLoCo are searched as `distopt tune` would, DiLoCo along a curve over the workers. Pairs of
searches then go through the final stage, after their losses are scaled so that the methods' best settings have a known
ratio. MNIST must be in the cache or `$DISTOPT_DATA`.
"""

import argparse
import math
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from itertools import combinations, product
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

import numpy as np
import optuna
import pandas as pd

from distopt.analysis.goal import DEADLINE, Goal, Score
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.tuned import SEARCHES, Trial, Tuned
from distopt.analysis.verdicts import Verdict
from distopt.metrics.convergence import Curve
from distopt.records import LOSS
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender, build_contenders
from distopt.search.tuning.economy import Economy
from distopt.search.tuning.final_stage import add_seeds
from distopt.search.tuning.scoring import Scorer, Task
from distopt.search.tuning.search import Search
from distopt.search.tuning.settings import read_settings
from distopt.search.tuning.special import special_cases
from distopt.search.tuning.stages import search_coordinates
from distopt.search.tuning.starts import build_domain
from distopt.system import process
from scripts.regret.final_values import (
    DEFAULTS,
    QUARTERS,
    WINDOW,
    Runs,
    build_austen,
    build_classifier,
    build_deep_gpt,
    build_gpt,
)
from scripts.regret.searches import QUIET

#: no design has followed a look at the last one
PROBLEMS = {"classifier": build_classifier, "gpt": build_gpt, "austen": build_austen, "deep": build_deep_gpt}
GOAL = Goal(LOSS, "validation")
SETTINGS = read_settings(Overrides({"sampler": "coordinate"}))[0]
GAP, TOLERANCE = 1.03, 0.005
CHOOSING, MEASURING = range(10**8, 10**8 + 6), range(2 * 10**8, 2 * 10**8 + 16)  # seeds that no search has
TIMES = np.linspace(0, 1, QUARTERS + 1)


class Method(NamedTuple):
    """What is searched."""

    workers: int  # of DiLoCo; 0: synchronous SGD
    units: Mapping[
        str, float
    ] = {}  # of a copy: the factors between the numbers that it is given and those that it uses
    neighbour: str | None = None  # from whose best setting it starts


METHODS = {
    "synchronous": Method(0),
    "diloco 2": Method(2),
    "diloco 4": Method(4, neighbour="diloco 2"),
    "diloco 8": Method(8, neighbour="diloco 4"),
    "synchronous, high rate": Method(0, {"local.learning_rate": 300}),
    "diloco 2, low rate": Method(2, {"local.learning_rate": 1 / 30}),
    "diloco 2, high outer rate": Method(2, {"optimizer.learning_rate": 30}),
}


def convert_units(setting: Mapping[str, Any], method: Method) -> dict[str, float]:
    """Return the numbers with which a method trains."""
    return {key: float(setting.get(key, default)) * method.units.get(key, 1) for key, default in DEFAULTS.items()}


class PlainScorer(Scorer):
    """Trains without run folders. The samples of a score are the quarters that its run has taken."""

    def __init__(self, task: Task, runs: Runs, method: Method) -> None:
        super().__init__(task, QUIET)
        self._runs, self._method = runs, method

    def scores(self, asked: Sequence[Overrides], seeds: range, goal: Goal, part: str) -> list[tuple[Score, ...]]:
        """Train some settings with every seed."""
        del goal
        return [tuple(self._score(setting, seed, part) for seed in seeds) for setting in asked]

    def note(self, trial: Trial, origin: str) -> None:
        """Keep no journal."""

    def _score(self, setting: Overrides, seed: int, half: str) -> Score:
        curve = self._runs.read_curve(self._method.workers, convert_units(setting, self._method), seed, half)
        name = f"{setting} {seed}"
        self._curves[name] = Curve(TIMES, np.array(curve))
        for quarters, (time, loss) in enumerate(zip(TIMES, curve, strict=True)):
            if math.isinf(loss):
                return Score(math.inf, first=curve[0], samples=quarters)
            if time >= float(setting.get(DEADLINE, math.inf)) and loss > float(setting["stop.target"]):
                return Score(math.inf, "pruned", loss, first=curve[0], samples=quarters)
        return Score(curve[-1], "scored", curve[-1], first=curve[0], samples=QUARTERS, folder=name)


@cache
def build_contender(has_outer: bool) -> Contender:
    """Return DiLoCo or synchronous SGD, whose window is not searched."""
    method = f"optimizer=diloco optimizer.window={WINDOW}" if has_outer else "optimizer=synchronous optimizer.window=1"
    return build_contenders(Overrides.parse(method))[0]


def search_method(
    runs: Runs, method: Method, number: int, start: Overrides | None, baseline: Tuned | None
) -> tuple[Task, Tuned]:
    """Return a search, with the runs of its setting on all seeds that measure it as its final runs."""
    contender = build_contender(bool(method.workers))
    settings = SETTINGS if start is None else SETTINGS.follow_neighbour()
    task = Task(contender, settings, GOAL, number, Economy(stops_hopeless=True), start)
    scorer = PlainScorer(task, runs, method)
    search = Search(task, QUIET, scorer=scorer)
    search_coordinates(task, search)
    if method.workers:
        assert baseline is not None
        found = {contender.label: search.tuned, baseline.label: baseline}
        for setting in special_cases(contender, [build_contender(False), contender], found, GOAL)[0].values():
            own_units = {key: f"{float(setting[key]) / unit:.3g}" for key, unit in method.units.items()}
            search.attempt([setting.merge(own_units)], "special case")
    chosen = search.select(build_domain(contender))
    final = scorer.scores([chosen], MEASURING, GOAL, "test")[0] if chosen else ()
    return task._replace(search=0), search.tuned._replace(search=0, chosen=chosen, final=final)


def search_densely(runs: Runs, workers: int, known: Sequence[Mapping[str, float]], trials: int) -> list[float]:
    """Return the measured losses of the best setting. It is one of the `known` ones, or the best of many by TPE."""

    def average(setting: Mapping[str, float], seeds: Sequence[int]) -> float:
        return fmean(runs.read_curve(workers, setting, seed, "validation")[-1] for seed in seeds)

    def try_setting(trial: optuna.Trial) -> float:
        setting = {"local.learning_rate": trial.suggest_float("rate", 1e-3, 0.3, log=True)}
        setting["local.b1"] = trial.suggest_float("b1", 0, 0.98)
        if trial.suggest_categorical("second start", [False, True]):
            setting |= {"local.b2": 0.98, "local.clip_norm": 0.5}
        if workers:
            setting["optimizer.learning_rate"] = trial.suggest_float("outer rate", 0.1, 3, log=True)
            setting["optimizer.momentum"] = trial.suggest_float("momentum", 0, 0.95)
        trial.set_user_attr("setting", setting)
        return min(average(setting, [SEARCHES - 1 - trial.number % 4]), 100.0)

    optuna.logging.set_verbosity(optuna.logging.ERROR)
    study = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=0, multivariate=True))
    study.optimize(try_setting, trials if workers else trials // 2)
    sampled = [trial.user_attrs["setting"] for trial in sorted(study.trials, key=lambda trial: trial.value or 0.0)[:12]]
    best = min([*sampled, *known], key=lambda setting: average(setting, CHOOSING))
    return [runs.read_curve(workers, best, seed, "test")[-1] for seed in MEASURING]


def scale_losses(runs: Sequence[Score], factor: float) -> tuple[Score, ...]:
    """Return runs whose final losses are multiplied."""
    return tuple(run._replace(value=factor * run.value) for run in runs)


def find_behind(pair: Mapping[str, tuple[Task, Tuned, float]], random: np.random.Generator) -> str | None:
    """Return who is behind in a tuning of two searches, each with a factor of its losses."""
    seeds, pools, contest = random.permutation(len(MEASURING)), {}, []
    for label, (task, tuned, factor) in pair.items():
        runs = [tuned.final[seed] for seed in seeds] if tuned.final else []
        pools[label] = scale_losses(runs, factor)
        trials = tuple(Trial(setting, scale_losses(scores, factor)) for setting, scores in tuned.trials)
        first = tuned._replace(label=label, trials=trials, final=pools[label][: SETTINGS.final_seeds])
        contest.append((task._replace(contender=Contender(label, NO_OVERRIDES, {})), first))

    def extend(calls: Sequence[tuple[Task, Tuned, int]]) -> list[Tuned]:
        wanted = [(tuned, len(tuned.final) + count) for _, tuned, count in calls]
        return [tuned._replace(final=(pools[tuned.label] * 3)[:count]) for tuned, count in wanted]

    last = rank_searches(add_seeds([contest], extend)[0], GOAL).places[1]
    return last.name if last.gap.verdict is Verdict.BEHIND else None


def measure_rates(
    searches: Mapping[str, Sequence[tuple[Task, Tuned]]], best: Mapping[int, Sequence[float]]
) -> dict[str, float]:
    """Return the share of the tunings of each kind that call a method behind."""
    random = np.random.default_rng(0)

    def list_behind(one: str, other: str, gap: float) -> Iterator[str | None]:
        factor = gap * fmean(best[METHODS[one].workers]) / fmean(best[METHODS[other].workers])
        for first, second in product(searches[one], searches[other]):
            yield find_behind({one: (*first, 1.0), other: (*second, factor)}, random)

    said: dict[str, list[bool]] = {"equals behind": [], "copy behind": [], "gap found": [], "gap reversed": []}
    originals = [name for name in searches if not METHODS[name].units]
    for pair in combinations(originals, 2):
        said["equals behind"] += map(bool, list_behind(*pair, 1))
        for better, worse in (pair, pair[::-1]):
            behind = list(list_behind(better, worse, GAP))
            said["gap found"] += [name == worse for name in behind]
            said["gap reversed"] += [name == better for name in behind]
    for copy in sorted(searches.keys() - originals):
        said["copy behind"] += map(bool, list_behind(copy.partition(",")[0], copy, 1))
    return {kind: fmean(answers) for kind, answers in said.items() if answers}


def list_regrets(
    searches: Mapping[str, Sequence[tuple[Task, Tuned]]], best: Mapping[int, Sequence[float]]
) -> Iterator[dict[str, Any]]:
    """Yield a row for each search. Regret and noise are shares of the dense search's loss."""
    for name, own in searches.items():
        losses = best[METHODS[name].workers]
        for _, tuned in own:
            found = {
                "regret": GOAL.value(tuned.final) / fmean(losses) - 1,
                "noise": np.std(losses, ddof=1) / fmean(losses),
            }
            yield {"method": name, "whole_runs": tuned.samples / QUARTERS, **found, "setting": str(tuned.chosen)}


def measure_problem(runs: Runs, count: int, dense_trials: int) -> tuple[pd.DataFrame, dict[str, float]]:
    """Return the regrets of `count` searches of each method, and the rates."""
    searches: dict[str, list[tuple[Task, Tuned]]] = {}
    for name, method in METHODS.items():
        starts = [tuned.chosen for _, tuned in searches[method.neighbour]] if method.neighbour else [None] * count
        baselines = [tuned for _, tuned in searches["synchronous"]] if method.workers else [None] * count
        searches[name] = [search_method(runs, method, i, starts[i], baselines[i]) for i in range(count)]
    known: dict[int, list[dict[str, float]]] = {}
    for name, method in METHODS.items():
        chosen = [convert_units(tuned.chosen, method) for _, tuned in searches[name] if tuned.chosen]
        known.setdefault(method.workers, []).extend(chosen)
    best = {workers: search_densely(runs, workers, settings, dense_trials) for workers, settings in known.items()}
    return pd.DataFrame(list_regrets(searches, best)), measure_rates(searches, best)


def main() -> None:
    """Measure the problems, keep the regrets and the rates, and print them."""
    parser = argparse.ArgumentParser(prog="python -m scripts.regret.finals", description=__doc__)
    parser.add_argument("problems", nargs="*", choices=PROBLEMS, help="default: all")
    parser.add_argument("--searches", type=int, default=6, help="of each method")
    parser.add_argument("--dense-trials", type=int, default=200, help="of the dense search of DiLoCo")
    parser.add_argument("--results", type=Path, default=Path(__file__).parents[2] / "results" / "published" / "regret")
    args = parser.parse_args()
    if args.searches < 1 or args.dense_trials < 2:
        parser.error("give at least --searches=1 and --dense-trials=2")
    process.set_up()
    for name in args.problems or PROBLEMS:
        regrets, rates = measure_problem(Runs(PROBLEMS[name]()), args.searches, args.dense_trials)
        regrets.to_csv(args.results / f"finals_{name}.csv", index=False, float_format="%.4g")
        pd.Series(rates, name="share").to_csv(args.results / f"finals_{name}_rates.csv", float_format="%.3g")
        regrets["is_good"] = regrets["regret"] <= np.maximum(TOLERANCE, regrets["noise"])
        means = regrets.groupby("method", sort=False)[["whole_runs", "regret", "noise", "is_good"]].mean()
        print(name, means.round(4).to_string(), pd.Series(rates).round(3).to_string(), sep="\n", flush=True)


if __name__ == "__main__":
    main()

"""Regret and error rates of `distopt tune` for a target, on distopt's simulator: `python -m scripts.regret.rates`.

Each method is searched several times with the default settings, and every chosen setting runs on the same new seeds.
Pairs of searches then go through the final stage, after their times are scaled so that the methods' best settings have
a known ratio. Runs are kept, so the command resumes.
"""

import argparse
from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations, product
from pathlib import Path
from statistics import geometric_mean
from typing import Any

import numpy as np
import pandas as pd
from rich.console import Console

from distopt import config as configuration
from distopt.analysis.goal import Goal, Score
from distopt.analysis.tuning.tuned import Tuned
from distopt.analysis.verdicts import MISS, Verdict
from distopt.launchers import reuse
from distopt.metrics.looks import LOOKS
from distopt.runner.executor.interface import Executor
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import quoted
from distopt.search.tune import build_workloads
from distopt.search.tuning.economy import plan_economy
from distopt.search.tuning.protocol import tune
from distopt.search.tuning.search import Search, Task
from distopt.system import process
from distopt.training.plan.loading import reusing
from scripts.regret.searches import decide_pair

PROBLEM = Overrides.parse(
    "launcher=sim dataset=digits model=logistic workers=4 local=adam cluster=stragglers held_out=validation "
    "target=0.94 within=2"
)
OWN = "scripts.regret.own_methods"
METHODS = {"synchronous": "synchronous", "diloco": "diloco", "adag": "adag", "outer_adam": f"{OWN}:outer_adam"}
COPIES = {"outer_adam_low": "outer_adam", "diloco_high": "diloco"}  # of `OWN`, each with its original
GAP = 1.5
FIRST_SEED, SEEDS = 1000, LOOKS[-1]  # that measure the chosen settings; the final stage needs none of them twice

Searches = Mapping[str, Sequence[Tuned]]  # by method; their final runs are those on the `SEEDS`


def search_method(overrides: Overrides, console: Console) -> tuple[Goal, list[Tuned]]:
    """Return the goal and the searches of one method. A search that chose nothing misses with every seed."""
    (workload,) = build_workloads(overrides.merge({"final_seeds": 1}))
    (contender,), settings = workload.contenders, workload.settings
    with Executor(settings.resources, console, [contender.config()]) as executor:
        goal, searches = tune([contender], settings, workload.goal, executor, console)
    measured = []
    with reuse.across_runs(), reusing(configuration.contents):
        measuring = Search(Task(contender, settings, goal, economy=plan_economy(contender, goal)), console)
        for tuned in searches:
            final = (Score(goal.worst, "missed"),) * SEEDS
            if tuned.chosen is not None:
                final = measuring.measure([tuned.chosen], FIRST_SEED, SEEDS, goal.reported_on)[0].scores
            measured.append(tuned._replace(search=0, final=final))
    return goal, measured


def average_time(tuned: Tuned, goal: Goal) -> float:
    """Return the geometric mean of a search's final times."""
    return geometric_mean(min(run.value, MISS * goal.limit) for run in tuned.final)


def find_best_times(searches: Searches, goal: Goal) -> dict[str, float]:
    """Return for each method the least time of any search of it, of its copy, or of its original."""
    times: dict[str, list[float]] = {}
    for method, own in searches.items():
        times.setdefault(COPIES.get(method, method), []).extend(average_time(tuned, goal) for tuned in own)
    return {method: min(times[COPIES.get(method, method)]) for method in searches}


def list_behind(searches: Searches, goal: Goal, pair: tuple[str, str], gap: float, draws: int) -> Iterator[str | None]:
    """Yield who is behind in each tuning of two methods, if the best time of the second is `gap` times the first's."""
    best, random = find_best_times(searches, goal), np.random.default_rng(0)
    least = min(best[method] for method in pair)
    factors = least / best[pair[0]], gap * least / best[pair[1]]
    for first, second, _ in product(searches[pair[0]], searches[pair[1]], range(draws)):
        seeds, entrants = random.permutation(SEEDS), {}
        for method, tuned, factor in zip(pair, (first, second), factors, strict=True):
            runs = [tuned.final[seed] for seed in seeds]
            entrants[method] = tuned._replace(final=tuple(run._replace(value=factor * run.value) for run in runs))
        last = decide_pair(entrants, goal)
        yield last.name if last.gap.verdict is Verdict.BEHIND else None


def measure_rates(searches: Searches, goal: Goal, draws: int) -> Iterator[dict[str, Any]]:
    """Yield the share of the tunings of each kind that call a method behind."""
    equal, found, reversed_, copied = (list[bool]() for _ in range(4))
    for pair in combinations((method for method in searches if method not in COPIES), 2):
        equal += map(bool, list_behind(searches, goal, pair, 1, draws))
        for faster, slower in (pair, pair[::-1]):
            behind = list(list_behind(searches, goal, (faster, slower), GAP, draws))
            found += [name == slower for name in behind]
            reversed_ += [name == faster for name in behind]
    for copy in sorted(COPIES.keys() & searches.keys()):
        copied += map(bool, list_behind(searches, goal, (COPIES[copy], copy), 1, draws))
    answers = {"equals behind": equal, "gap found": found, "gap reversed": reversed_, "copy behind": copied}
    for kind, said in answers.items():
        yield {"kind": kind, "share": np.mean(said), "tunings": len(said)}


def list_regrets(searches: Searches, goal: Goal) -> Iterator[dict[str, Any]]:
    """Yield a row for each search."""
    best = find_best_times(searches, goal)
    for method, own in searches.items():
        for number, tuned in enumerate(own, start=1):
            seconds = average_time(tuned, goal)
            found = {"time_s": seconds, "regret": seconds / best[method], "setting": str(tuned.chosen or "")}
            yield {"method": method, "search": number, "trials": len(tuned.trials), "samples": tuned.samples, **found}


def main() -> None:
    """Search, keep the regrets and the rates, and print them."""
    parser = argparse.ArgumentParser(prog="python -m scripts.regret.rates", description=__doc__)
    parser.add_argument("overrides", nargs="*", help="of the problem or the tuning, such as trials=30")
    parser.add_argument("--searches", type=int, default=4, help="of each method")
    parser.add_argument("--draws", type=int, default=3, help="tunings of each pair of searches")
    parser.add_argument("--results", type=Path, default=Path(__file__).parents[2] / "results" / "published" / "regret")
    args = parser.parse_args()
    if args.searches < 1 or args.draws < 1:
        parser.error("give at least --searches=1 and --draws=1")
    process.set_up()
    shared, searches = PROBLEM.merge(Overrides.parse(args.overrides), {"searches": args.searches}), {}
    for method, optimizer in (METHODS | {copy: f"{OWN}:{copy}" for copy in COPIES}).items():
        output = quoted(str(args.results / "curves" / "rates" / method))
        goal, searches[method] = search_method(shared.merge({"optimizer": optimizer, "output": output}), Console())
        print(f"{method}: searched", flush=True)
    regrets, rates = pd.DataFrame(list_regrets(searches, goal)), pd.DataFrame(measure_rates(searches, goal, args.draws))
    regrets.to_csv(args.results / "searches.csv", index=False, float_format="%.4g")
    rates.to_csv(args.results / "rates.csv", index=False, float_format="%.3g")
    print(regrets.groupby("method", sort=False)["regret"].agg([geometric_mean, "max"]).round(2).to_string())
    print(f"mean regret {geometric_mean(regrets['regret']):.2f}\n{rates.round(3).to_string(index=False)}")


if __name__ == "__main__":
    main()

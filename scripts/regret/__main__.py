"""How close `distopt tune` gets to the best setting, and how often it errs: `python -m scripts.regret mnist`.

Regret is the time of a search's setting over that of a dense search's, both on seeds that chose neither. Curves are
cached, so the command resumes, and repeats quickly after a change of the search. Delete them if a problem changes.
MNIST must be in the cache or in `$DISTOPT_DATA`.
"""

import argparse
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from statistics import geometric_mean
from typing import Any

import jax
import pandas as pd

from distopt.system import process
from scripts.regret.curves import CLUSTERS, PROBLEMS, Curves, snap_to_grid
from scripts.regret.errors import GAPS, MeasuredSearches, measure_claims
from scripts.regret.reference import MEASURING, find_best, measure_time
from scripts.regret.searches import make_searches

METHODS = ("diloco", "averaging")
TRIALS = (20, 30)
DRAWS = 100  # of final runs, for each order of the methods


def measure_searches(curves: Curves, network: str, method: str, trials: int, count: int) -> MeasuredSearches:
    """Make some searches, and run their settings and the dense search's best on new seeds."""
    best_s = measure_time(curves, network, find_best(curves, network, method))
    searches = list(make_searches(curves, network, method, trials, count))
    runs = []
    for search in searches:
        runs.append([curves.score(snap_to_grid(search.chosen or {}), seed, network) for seed in MEASURING])
    curves.save()
    return MeasuredSearches(searches, runs, best_s, curves.problem.seconds)


def tabulate_regret(curves: Curves, network: str, measured: MeasuredSearches) -> Iterator[dict[str, Any]]:
    """Yield the setting and the regret of each search."""
    for search in measured.searches:
        chosen = snap_to_grid(search.chosen or {})
        yield {**chosen._asdict(), "regret": measure_time(curves, network, chosen) / measured.best_s}


def measure_problem(curves: Curves, count: int) -> tuple[pd.DataFrame, pd.DataFrame]:
    """Return a row for each search, and one for each true gap and number of searches."""
    regrets, claims = [], []
    for network, trials in product(CLUSTERS, TRIALS):
        methods = {method: measure_searches(curves, network, method, trials, count) for method in METHODS}
        condition = {"cluster": network, "trials": trials}
        for method, measured in methods.items():
            regrets += [{"method": method, **condition, **row} for row in tabulate_regret(curves, network, measured)]
        for searches, gap in product(dict.fromkeys((1, min(3, count))), GAPS):
            share = measure_claims(methods, gap, searches, DRAWS)
            claims.append({**condition, "searches": searches, "gap": gap, "called_behind": share})
        print(f"{network}, {trials} trials: done", flush=True)
    return pd.DataFrame(regrets).drop(columns="b1"), pd.DataFrame(claims)


def main() -> None:
    """Search on a problem; keep each search's regret and the shares of claims, and print a summary."""
    parser = argparse.ArgumentParser(prog="python -m scripts.regret", description=__doc__)
    parser.add_argument("problem", choices=PROBLEMS)
    parser.add_argument("--searches", type=int, default=16, help="of each method, network and number of trials")
    parser.add_argument("--results", type=Path, default=Path(__file__).parents[2] / "results" / "regret")
    args = parser.parse_args()
    if args.searches < 1:
        parser.error(f"--searches={args.searches} must be at least 1")
    process.set_up()
    jax.config.update("jax_cpu_enable_async_dispatch", False)  # every round is read at once
    curves = Curves(PROBLEMS[args.problem], args.results / "curves" / f"{args.problem}.json")
    try:
        rows, claims = measure_problem(curves, args.searches)
    finally:
        curves.save()
    rows.to_csv(args.results / f"{args.problem}.csv", index=False, float_format="%.4g")
    print(rows.groupby(["method", "trials"])["regret"].agg([geometric_mean, "mean", "max"]).round(2).to_string())
    claims.to_csv(args.results / f"{args.problem}-claims.csv", index=False, float_format="%.3f")
    print(claims.pivot_table("called_behind", ["searches", "trials"], "gap").round(2).to_string())


if __name__ == "__main__":
    main()

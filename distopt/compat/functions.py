"""Arguments and functions that `distopt.metrics`, `distopt.config` and `distopt.results` had in 0.1."""

from collections.abc import Sequence
from itertools import product
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from distopt.compat import Arguments, deprecated
from distopt.metrics import convergence, staleness

BETTER = {"accuracy": "higher", "loss": "lower"}
METRICS = tuple(BETTER)


def metric_as_direction(*given: Any, **named: Any) -> Arguments:
    """Translate the name of a metric, as the last positional argument or as `metric=`, to `better=`."""
    if given and isinstance(given[-1], str) and given[-1] in BETTER:
        given, named["metric"] = given[:-1], given[-1]
    if "metric" in named:
        named["better"] = BETTER.get(metric := named.pop("metric"), "higher")
        deprecated(f"metric={metric!r}", f"better={named['better']!r}")
    return given, named


def commits_as_bytes(evals: Any, *given: Any, commits: pd.DataFrame | None = None, **named: Any) -> Arguments:
    """Translate `commits=` of a curve to `sent=`."""
    if commits is not None:
        deprecated("curve(commits=)", "curve(sent=run.sent)")
        named["sent"] = convergence.sent_by(evals, commits, twice=False)
    return (evals, *given), named


def common(seeds_a: Sequence[int], seeds_b: Sequence[int]) -> list[tuple[int, int]]:
    """Return the positions of runs with equal seeds; repetitions of a seed are paired in their order."""
    left = {seed: [j for j, other in enumerate(seeds_b) if other == seed] for seed in seeds_a}
    return [(i, left[seed].pop(0)) for i, seed in enumerate(seeds_a) if left[seed]]


def pairs(seeds_a: Sequence[int], seeds_b: Sequence[int]) -> list[tuple[int, int]]:
    """Return `common`, or all combinations where no seed is shared."""
    return common(seeds_a, seeds_b) or list(product(range(len(seeds_a)), range(len(seeds_b))))


def by_worker(commits: pd.DataFrame) -> pd.DataFrame:
    """Return one row per worker: its applied commits, their share, and the statistics of its staleness."""
    commits = staleness.accepted(commits)
    rows = [
        {"worker": worker, "commits": len(own), "share": len(own) / len(commits)} | staleness.describe(own["staleness"])
        for worker, own in commits.groupby("worker")
    ]
    columns = ["worker", "commits", "share", "mean", "var", "std", "q95", "max"]
    return pd.DataFrame(rows, columns=columns).set_index("worker")


def success_rate(costs: Sequence[float]) -> float:
    """Return the share of finite costs; NaN without runs or target."""
    return float(np.isfinite(costs).mean()) if len(costs) and not np.isnan(costs).any() else float("nan")


def find(paths: Sequence[str | Path]) -> list[Path]:
    """Return the folders of the runs at and below paths."""
    from distopt.runs.results import load_all

    return [run.folder for run in load_all(paths)[0]]


def expand(config: Any) -> list[Any]:
    """Return one configuration per entry of `seeds`."""
    from distopt.config.combinations import Combination, _per_seed

    return [each.config for each in _per_seed(Combination((), config))]


def efficiency_matrix(configurations: Sequence[Any], metric: str, split: str) -> pd.DataFrame:
    """Return the temporal efficiency of rows over columns, both labelled by configuration."""
    from distopt.records import ACCURACY, LOSS
    from distopt.report.comparison.compare import efficiencies

    labels = [configuration.label for configuration in configurations]
    return pd.DataFrame(efficiencies(configurations, LOSS if metric == "loss" else ACCURACY, split)[0], labels, labels)

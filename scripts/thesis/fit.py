"""Fit `cluster=thesis` to the published times and commit intervals: `python -m scripts.thesis.fit`, five minutes.

Nothing is trained and no accuracy is read. The printed settings, rounded, are those of `conf/cluster/thesis.yaml`.
"""

from functools import cache
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from scipy.optimize import least_squares

from distopt.cluster import Cluster, predict, schedule
from distopt.cluster.draws import Workload
from distopt.config import compose, validate
from distopt.launchers.workload import workload_from_config
from distopt.settings import changed
from scripts.thesis import published

SAMPLES, PARAMETERS = 60_000, 4_798_010  # MNIST, and the MLP 784-1000-2000-1000-10
SETUP = ["cluster=thesis", "batch_size=128", "epochs=40", "budget=per_worker"]
RULES = {"agn": ["optimizer=agn"], "aeasgd": ["optimizer=aeasgd", "optimizer.atomic=false"]}
SCHEDULES = 12  # seeds whose staleness is pooled
#: the fitted settings with their starting values
START = {
    "start_s": 30.0,
    "step.seconds": 0.33,
    "step.cv": 1.2,
    "step.spread": 0.1,
    "stragglers.chance": 0.002,
    "server.seconds": 0.37,
    "server.cv": 1.0,
    "adag_cv": 1.8,  # no setting of the cluster; see `histogram`
}
ADAG_CV = 1.88  # as fitted
#: the deviations that count as 1: of a time (relative), and of reading a quantile or the mode's share from the figure
TIME, QUANTILE, MODE = 0.03, 2.0, 0.02


class Staleness(NamedTuple):
    """A staleness distribution in the terms in which the published one was read."""

    quantiles: NDArray[np.float64]  # at `published.LEVELS`
    mode_share: float
    largest: int


@cache
def _config(optimizer: str) -> dict[str, Any]:
    return validate(compose([*SETUP, *RULES[optimizer]]))


@cache
def _load(optimizer: str, workers: int, window: int, seed: int) -> Workload:
    config = changed(_config(optimizer), {"workers": workers, "optimizer.window": window, "seed": seed})
    return workload_from_config(config, SAMPLES, PARAMETERS)


def cluster(values: dict[str, float] | None = None) -> Cluster:
    """Return `cluster=thesis`, with other values of some settings."""
    return Cluster.from_settings(changed(_config("agn")["cluster"], values or {}))


def times(model: Cluster) -> pd.DataFrame:
    """Return the 98 published and predicted times; each run has its own seed, as each had its own executors."""
    frame = published.runs()[["optimizer", "workers", "window", "time_s"]].rename(columns={"time_s": "published_s"})
    cells = zip(frame.optimizer, frame.workers, frame.window, strict=True)
    frame["predicted_s"] = [predict(model, _load(*cell, seed))["time_s"] for seed, cell in enumerate(cells)]
    frame["relative_error"] = frame.predicted_s / frame.published_s - 1
    return frame


def intervals(model: Cluster, load: Workload) -> list[int]:
    """Return the updates between two commits of a worker: what dist-keras records as staleness, whenever it pulls."""
    found, last = [], [0] * load.workers
    for version, update in enumerate(schedule(model, load)):
        (commit,) = update.commits
        found.append(version - last[commit.worker])
        last[commit.worker] = version + 1
    return found


def histogram(model: Cluster, cv: float = ADAG_CV) -> NDArray[np.float64]:
    """Return the share of commits with each interval in the setting of the published histogram.

    That run of ADAG took three times as long as AGN's, with the same work at the workers. So its server was saturated,
    and its time gives the server's mean work on a commit. That other work has its own coefficient of variation, `cv`:
    with one value for all servers, the median error of the times is 5.8 %.
    """
    loads = [_load("agn", *published.STALENESS_CELL, seed) for seed in range(SCHEDULES)]
    seconds = (published.STALENESS_TIME_S - model.start_s) / np.ceil(loads[0].steps / loads[0].window).sum()
    model = model._replace(server=model.server._replace(seconds=float(seconds), cv=cv))
    counts = np.bincount(np.concatenate([intervals(model, load) for load in loads]))
    return counts / counts.sum()


def describe(shares: NDArray[np.float64]) -> Staleness:
    """Return the quantiles, with each value spread over ±0.5 so that they are continuous, the mode and the maximum."""
    quantiles = np.interp(published.LEVELS, [0, *shares.cumsum()], np.arange(len(shares) + 1) - 0.5)
    return Staleness(quantiles, float(shares.max()), len(shares) - 1)


def residuals(logs: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the deviations of the cluster with the settings `START` · exp(logs); times and staleness weigh equally."""
    values = _values(logs)
    cv = values.pop("adag_cv")
    model = cluster(values)
    errors, found = np.log1p(times(model).relative_error.to_numpy()) / TIME, describe(histogram(model, cv))
    robust = np.sign(errors) * np.sqrt(2 * (np.hypot(1, errors) - 1))  # a few runs took twice as long as their peers
    shape = [*(found.quantiles - published.QUANTILES) / QUANTILE, (found.mode_share - published.MODE_SHARE) / MODE]
    return np.concatenate([robust / np.sqrt(len(robust)), np.array(shape) / np.sqrt(len(shape))])


def _values(logs: NDArray[np.float64]) -> dict[str, float]:
    return {key: float(value * np.exp(log)) for (key, value), log in zip(START.items(), logs, strict=True)}


def _slopes(logs: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return central differences over steps that are wide enough to average out the schedules' randomness."""
    steps: list[Any] = [*np.diag([0.04 if key.endswith("seconds") else 0.3 for key in START])]
    return np.stack([(residuals(logs + step) - residuals(logs - step)) / (2 * step.sum()) for step in steps], axis=1)


def main() -> None:
    """Print the fitted settings and how well they fit."""
    values = _values(least_squares(residuals, np.zeros(len(START)), _slopes, max_nfev=5).x)
    cv = values.pop("adag_cv")
    print(*(f"cluster.{key}={value:.3g}" for key, value in values.items()), f"ADAG_CV={cv:.3g}")
    model = cluster(values)
    print(f"median error of the times: {times(model).relative_error.abs().median():.1%}")
    print(describe(histogram(model, cv)))


if __name__ == "__main__":
    main()

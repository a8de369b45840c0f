"""The challenge of each target's leader and runner-up, and of one worker; see `scripts.tools.challenge`."""

import math
from collections.abc import Mapping, Sequence
from statistics import median
from typing import Any

from distopt.config import validate
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides
from scripts.reproduce.long_training.protocol import (
    FINAL_SEEDS,
    GRIDS,
    METHODS,
    ONE_WORKER,
    TARGETS,
    WINDOW,
    Measure,
    Method,
    plan_run,
)
from scripts.tools import challenge
from scripts.tools.challenge import PLACES, REPLACES, Defender, Timed
from scripts.tools.store import Summary

TRIAL, FINAL = "challenge", "challenger"  # the studies of the random trials, and of the runs on the final seeds
FIRST_SEED = 100  # of the trials


def compute_median(runs: Sequence[Summary]) -> float:
    """Return the median time of some runs; a miss takes infinitely long."""
    return float(median(math.inf if run["time_s"] is None else run["time_s"] for run in runs))


def select_runs(runs: Sequence[Summary], study: str, method: Method, target: float) -> list[Summary]:
    """Return the runs of a study with a method and a target."""
    return [run for run in runs if (run["study"], run["method"], run["target"]) == (study, method.label, target)]


def list_defenders(runs: Sequence[Summary], target: float) -> list[Method]:
    """Return the methods that are challenged at a target, given the runs of the searches."""
    ranked = sorted(METHODS, key=lambda method: compute_median(select_runs(runs, "final", method, target)))
    return [method for method in METHODS if method in (ONE_WORKER, *ranked[:PLACES])]


def compute_gain(runs: Sequence[Summary], method: Method, target: float) -> float:
    """Return how many times as fast a method's challenger is on the final seeds; 0 if it had none."""
    searched, challenger = (select_runs(runs, study, method, target) for study in ("final", FINAL))
    return compute_median(searched) / compute_median(challenger) if challenger else 0.0


def select_published(runs: Sequence[Summary], method: Method, target: float) -> list[Summary]:
    """Return the final runs of a method's search, or those of the challenger that replaces it."""
    return select_runs(runs, FINAL if compute_gain(runs, method, target) >= REPLACES else "final", method, target)


def run_challenges(runs: Sequence[Summary], measure: Measure) -> None:
    """Measure every run of the challenge. A challenger that was faster is tried again at the next target."""
    faster: dict[str, list[Overrides]] = {}
    for target in TARGETS:
        for method in list_defenders(runs, target):
            faster[method.label] = _challenge_method(method, target, runs, faster.get(method.label, []), measure)


def _challenge_method(
    method: Method, target: float, runs: Sequence[Summary], suggested: Sequence[Overrides], measure: Measure
) -> list[Overrides]:
    """Challenge a method at a target, and return the challenger if it is faster on the final seeds."""

    def read_values(setting: Overrides) -> dict[str, Any] | None:
        try:
            config = validate(plan_run(method, target, setting, FIRST_SEED).compose())
        except ConfigError:
            return None
        values = challenge.read_hyperparameters(config) | {WINDOW: int(setting[WINDOW])}
        return {key: value for key, value in values.items() if (method, key) != (ONE_WORKER, "local.on_pull")}

    def measure_run(setting: Overrides, number: int, limits: Mapping[float, float]) -> dict[float, float]:
        run = measure(plan_run(method, target, setting, FIRST_SEED + number, limits[target], TRIAL))
        return {target: compute_median([run])}

    finals = select_runs(runs, "final", method, target)
    published = {target: Timed(Overrides(finals[0]["setting"]), compute_median(finals))}
    defender = Defender(published, read_values, measure_run, int(GRIDS[WINDOW][-1]))
    had = len(select_runs(runs, "search", method, target))
    trials = challenge.run_challenge(defender, had, f"{method.label} {target}", suggested)
    faster = []
    for setting in challenge.choose_challengers(published, trials):
        own = [measure(plan_run(method, target, setting, seed, study=FINAL)) for seed in FINAL_SEEDS]
        if compute_median(own) < published[target].time:
            faster.append(setting)
    return faster

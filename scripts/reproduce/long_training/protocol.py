"""The runs of the experiment: a search for each method and target, and fresh seeds for the setting that it finds."""

import itertools
import math
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from scripts.reproduce.published import CONFIG_DIR
from scripts.tools.store import Planned, Summary

NAME = "long_training"
STEP_S = 0.01  # as in the experiment file
BATCH_SIZE = 8  # likewise
BATCHES_PER_CALL = 16  # of one worker; a call for each batch would take four times as long to simulate
SEARCH_SEED = 0
FINAL_SEEDS = (1, 2, 3)
#: validation losses, each with roughly the steps that one worker needs; these only set budgets and evaluations
TARGETS = {2.1: 2_000, 1.93: 6_000, 1.82: 15_000, 1.75: 40_000, 1.71: 90_000}
RATE = "local.learning_rate"
WINDOW = "optimizer.window"
OUTER_RATE = "optimizer.learning_rate"
MOMENTUM = "optimizer.momentum"
ADAM_MOMENTUM = "local.b1"
MOMENTA = (0.0, 0.3, 0.5, 0.7, 0.8, 0.9, 0.95)
GRIDS: dict[str, tuple[float, ...]] = {
    RATE: (0.0005, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512),
    WINDOW: (1, 4, 16, 64, 256, 1024),
    OUTER_RATE: (0.25, 0.35, 0.5, 0.7, 1.0, 1.4, 2.0, 2.8),
    MOMENTUM: MOMENTA,
    ADAM_MOMENTUM: MOMENTA,
}
TIE = 1.015  # half the spacing of evaluations; runs that end within this factor are equally fast
Setting = Mapping[str, Any]
Measure = Callable[[Planned], Summary]


def format_setting(setting: Setting) -> list[str]:
    """Return a setting as overrides."""
    return [f"{key}={value}" for key, value in setting.items()]


def format_accumulation(setting: Setting) -> list[str]:
    """Return the overrides with which one worker accumulates the gradients of a window of batches.

    It takes them as one large batch, in the time of all. That equals `optimizer=synchronous workers=1` with this
    window, but several updates fit into one compiled call.
    """
    window = int(setting[WINDOW])
    return [
        f"{WINDOW}={max(1, BATCHES_PER_CALL // window)}",
        f"batch_size={window * BATCH_SIZE}",
        f"cluster.step.seconds={window * STEP_S:g}",
        *format_setting({key: value for key, value in setting.items() if key != WINDOW}),
    ]


class Method(NamedTuple):
    """A method, and where its search begins."""

    label: str
    overrides: tuple[str, ...]
    start: Setting  # its keys are searched
    earliest: float  # the time of its first evaluation, over that of one worker to the target
    format_setting: Callable[[Setting], list[str]] = format_setting


ONE_WORKER = Method(
    "one worker", ("optimizer=sequential", "workers=1"), {RATE: 0.008, WINDOW: 1}, 0.3, format_accumulation
)
SYNCHRONOUS = Method("synchronous SGD", ("optimizer=synchronous",), {RATE: 0.032, WINDOW: 16, ADAM_MOMENTUM: 0.7}, 0.12)
LOCAL_SGD = Method("local SGD", ("optimizer=averaging",), {RATE: 0.016, WINDOW: 16}, 0.08)
DILOCO = Method("DiLoCo", ("optimizer=diloco",), {RATE: 0.016, WINDOW: 16, OUTER_RATE: 0.7, MOMENTUM: 0.7}, 0.06)
#: those whose times are compared
METHODS = (ONE_WORKER, SYNCHRONOUS, LOCAL_SGD, DILOCO)
#: the reference for numbers of steps; its time is not compared, since its window is not searched
EVERY_STEP = Method("synchronous SGD, window 1", ("optimizer=synchronous",), {RATE: 0.032}, 0.6)
LATEST = 12  # a run misses the target after so many times its method's `earliest`


def plan_run(
    method: Method, target: float, setting: Setting, seed: int, limit_s: float = math.inf, study: str = ""
) -> Planned:
    """Return a run that ends at a target, or at a time limit. By default its seed tells its study."""
    earliest_s = method.earliest * TARGETS[target] * STEP_S
    overrides = (
        f"experiment={NAME}",
        *method.overrides,
        *method.format_setting(setting),
        f"stop.target={target}",
        f"stop.seconds={min(limit_s, LATEST * earliest_s):.6g}",
        f"evaluate.start={earliest_s:.6g}",
        f"seed={seed}",
    )
    labels = {"method": method.label, "target": target, "setting": dict(setting), "seed": seed}
    study = study or ("search" if seed == SEARCH_SEED else "final")
    return Planned(study, labels, overrides, 0.0, CONFIG_DIR)


def list_adjacent(key: str, value: float) -> list[float]:
    """Return the values that are one grid step away from a hyperparameter's value."""
    grid = GRIDS[key]
    place = grid.index(value)
    return [grid[other] for other in (place - 1, place + 1) if 0 <= other < len(grid)]


def list_neighbours(setting: Setting) -> list[Setting]:
    """Return the settings that are one grid step away in one hyperparameter."""
    return [{**setting, key: other} for key, value in setting.items() for other in list_adjacent(key, value)]


def list_diagonals(setting: Setting) -> list[Setting]:
    """Return the settings that are one grid step away in both learning rate and window, whose optima interact."""
    if WINDOW not in setting:
        return []
    pairs = itertools.product(list_adjacent(RATE, setting[RATE]), list_adjacent(WINDOW, setting[WINDOW]))
    return [{**setting, RATE: rate, WINDOW: window} for rate, window in pairs]


def search_setting(method: Method, target: float, start: Setting, measure: Measure) -> Setting:
    """Return a setting that no neighbour and no diagonal beats, by hill climbing.

    A trial ends once it is slower than the best one, which stays in a tie.
    """
    best = start
    best_s = math.inf
    tried: list[Setting] = []
    candidates = [start]
    while candidates:
        for setting in candidates:
            time_s = measure(plan_run(method, target, setting, SEARCH_SEED, best_s))["time_s"]
            if time_s is not None and TIE * time_s < best_s:
                best = setting
                best_s = time_s
        tried += candidates
        candidates = [setting for setting in list_neighbours(best) if setting not in tried]
        if not candidates:
            candidates = [setting for setting in list_diagonals(best) if setting not in tried]
    return best


def run_protocol(measure: Measure) -> None:
    """Measure every search and its final runs. A search begins at the best setting for the previous, easier target."""
    methods = (*METHODS, EVERY_STEP)
    settings = {method.label: method.start for method in methods}
    for target in TARGETS:
        for method in methods:
            settings[method.label] = search_setting(method, target, settings[method.label], measure)
            for seed in FINAL_SEEDS:
                measure(plan_run(method, target, settings[method.label], seed))

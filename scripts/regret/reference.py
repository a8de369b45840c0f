"""The best setting of a dense search, and the time of any setting on seeds that chose none."""

import math
from collections.abc import Sequence
from functools import partial
from itertools import product
from statistics import geometric_mean

from distopt.analysis.evidence import MISS
from scripts.regret.curves import RATE_UNIT, Curves, snap_number
from scripts.tools.plain_training import Hyperparameters

MEASURING = range(1000, 1024)
CHOOSING = range(2000, 2024)
HEATS = ((1, 100), (3, 24), (8, 6), (24, 1))  # seeds, and the settings that go on
WINDOWS = (1, 2, 4, 8, 16, 32)
OUTER_RATES = (0.5, 1.0, 2.0, 4.0)
MOMENTA = (0.0, 0.225, 0.45, 0.675, 0.9)
PATIENCE = 2.0  # times the best time so far, after which the dense search prunes a run


def measure_time(
    curves: Curves, network: str, setting: Hyperparameters, seeds: Sequence[int] = MEASURING, deadline: float = math.inf
) -> float:
    """Return the geometric mean of a setting's times to the target."""
    limit = MISS * min(deadline, curves.problem.seconds)
    return geometric_mean(min(curves.score(setting, seed, network, deadline).value, limit) for seed in seeds)


def find_best(curves: Curves, network: str, method: str) -> Hyperparameters:
    """Return the winner of successive halving over a grid: of 54 settings for local SGD, and of 600 for DiLoCo."""
    rates = [snap_number(curves.problem.lowest_rate * 2 ** (step / 2), RATE_UNIT) for step in range(9)]
    if method == "averaging":
        settings = [Hyperparameters(*values) for values in product(WINDOWS, rates)]
        known = settings[len(settings) // 2]
    else:
        settings = [Hyperparameters(*values) for values in product(WINDOWS, rates[::2], OUTER_RATES, MOMENTA)]
        known = find_best(curves, network, "averaging")
    return halve_settings(curves, network, settings, HEATS, known)


def halve_settings(
    curves: Curves,
    network: str,
    settings: Sequence[Hyperparameters],
    heats: Sequence[tuple[int, int]],
    known: Hyperparameters | None = None,
) -> Hyperparameters:
    """Return the winner of successive halving. A `known` setting runs first in every heat, to prune the others."""
    for seeds, kept in heats:
        measure = partial(measure_time, curves, network, seeds=CHOOSING[:seeds])
        first = known or settings[len(settings) // 2]
        times = {first: measure(first)}
        for setting in settings:
            times[setting] = measure(setting, deadline=PATIENCE * min(times.values()))
        settings = sorted(times, key=times.__getitem__)[:kept]
    return settings[0]

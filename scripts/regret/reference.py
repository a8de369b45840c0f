"""The best setting of a dense search, and the time of any setting on seeds that chose none."""

import math
from collections.abc import Sequence
from functools import partial
from statistics import geometric_mean

from distopt.analysis.verdicts import MISS
from scripts.regret.curves import Curves
from scripts.tools.plain_training import Hyperparameters

MEASURING = range(1000, 1024)
CHOOSING = range(2000, 2024)
PATIENCE = 2.0  # times the best time so far, after which the dense search prunes a run


def measure_time(
    curves: Curves, network: str, setting: Hyperparameters, seeds: Sequence[int] = MEASURING, deadline: float = math.inf
) -> float:
    """Return the geometric mean of a setting's times to the target."""
    limit = MISS * min(deadline, curves.problem.seconds)
    return geometric_mean(min(curves.score(setting, seed, network, deadline).value, limit) for seed in seeds)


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

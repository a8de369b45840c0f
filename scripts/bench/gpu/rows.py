"""What the process of one row does."""

import statistics
from collections.abc import Callable
from functools import cache, partial
from typing import Any

from scripts.bench.gpu.workloads import WORKLOADS, Text, Workload

MODES = {"eager": None, "compiled": "default", "graphs": "reduce-overhead"}  # of `torch.compile`
SIDES = ("distopt", "own", *MODES)
LONGER = 3  # times the rounds of its workload that a timed run has
Train = Callable[[int], tuple[float, dict[str, Any]]]  # from rounds to their seconds, and facts about the run


def read_row(row: str) -> tuple[Workload, str, list[str]]:
    """Return the workload, the side and the further settings of a row; raises ValueError."""
    name, *settings = row.split()
    workload, _, side = name.partition("/")
    if workload not in WORKLOADS or side not in SIDES:
        raise ValueError(f"{name}: give one of {', '.join(WORKLOADS)}, a slash, and one of {', '.join(SIDES)}")
    return WORKLOADS[workload], side, settings


@cache
def _prepare(row: str) -> Train:
    """Return the function that trains a row. Only its own framework is imported, and so only that opens the GPU."""
    work, side, settings = read_row(row)
    if side in MODES:
        from scripts.bench.gpu.torch_loop import Trainer

        return Trainer(work, MODES[side]).train
    from scripts.bench.gpu import distopt_run

    return partial(distopt_run.train, work, side == "own", settings)


def warm_up(row: str) -> dict[str, Any]:
    """Train for one round, which compiles, and return facts about that run."""
    return _prepare(row)(1)[1]


def time_row(row: str, times: int) -> dict[str, Any]:
    """Return the tokens or images per second of some runs, and the loss of the last one.

    `per_s` is the median of whole runs, with its `range`. `marginal_per_s` counts only what they take beyond shorter
    runs, and so leaves out that distopt saves the model.
    """
    work, _, _ = read_row(row)
    samples = work.workers * work.window * work.rounds * work.batch
    items = samples * work.context if isinstance(work, Text) else samples
    whole, marginal = [], []
    for _ in range(times):
        short_s, _ = _prepare(row)(work.rounds)
        long_s, facts = _prepare(row)(LONGER * work.rounds)
        whole.append(round(LONGER * items / long_s))
        marginal.append(round((LONGER - 1) * items / (long_s - short_s)))
    rates = {"per_s": statistics.median(whole), "range": [min(whole), max(whole)]}
    return rates | {"marginal_per_s": statistics.median(marginal), "loss": facts["loss"]}

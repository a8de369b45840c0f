"""What the process of one row does."""

import statistics
from collections.abc import Callable
from functools import cache, partial
from typing import Any

from scripts.bench.gpu.workloads import WORKLOADS, Text, Workload

MODES = {"eager": None, "compiled": "default", "graphs": "reduce-overhead"}  # of `torch.compile`
SIDES = ("distopt", "own", *MODES)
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
    """Return the median, least and most tokens or images per second of some runs, and facts about the last one."""
    work, _, _ = read_row(row)
    samples = work.workers * work.window * work.rounds * work.batch
    items = samples * work.context if isinstance(work, Text) else samples
    runs = [_prepare(row)(work.rounds) for _ in range(times)]
    rates = [round(items / seconds) for seconds, _ in runs]
    return {"per_s": statistics.median(rates), "range": [min(rates), max(rates)], "loss": runs[-1][1]["loss"]}

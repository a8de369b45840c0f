"""Real workers: their steps over those of the plain loop, and what an exchange with the server costs."""

import statistics
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np

from distopt.launchers.ray.hosts import local_cluster
from scripts.bench.tools import LIMITED, Line, plain_loop, run

THESIS = ["model=mlp_thesis", "dataset=npz", "batch_size=128", "optimizer.window=10", *LIMITED]
OFTEN = ["batch_size=1", "optimizer.window=1", "workers=1"]  # one worker that hardly computes
SETTLED = 10  # commits until all memory has been touched


def throughput(data: Path) -> Iterator[Line]:
    """Measure gradient steps per second of real workers over those of the plain loop."""
    plain_task = [word for word in THESIS if word != "dataset=npz"]
    for workers in (2, 16):
        before = plain_loop(plain_task, data)
        updates = max(5 * workers, 60)
        commits = run(*THESIS, f"workers={workers}", f"stop.updates={updates}", data=data).commits
        after = plain_loop(plain_task, data)
        warm = commits.iloc[workers:]  # the first window of each worker touches its memory for the first time
        speed = warm["steps"].sum() / (warm["time_s"].max() - commits["time_s"].iloc[workers - 1])
        plain = statistics.mean((before, after))
        detail = f"{speed:.1f} over {plain:.1f} steps/s (plain loop before {before:.1f}, after {after:.1f})"
        what = f"ray: steps/s over plain loop, thesis MLP, {workers} workers"
        yield Line(what, speed / plain, "ratio", ">= 0.98", detail)


def exchange(data: Path) -> Iterator[Line]:
    """Measure an exchange of 19.2 MB over the plainest actor, and one of 20 KB over a call."""
    ours, size = _exchange([*THESIS, *OFTEN, "optimizer=downpour", "stop.updates=60"], data)
    what, plain = f"ray: exchange of {size / 1e6:.1f} MB, downpour, over the plainest actor", _call_ms(size)
    yield Line(what, ours / plain, "ratio", "<= 0.5", f"{ours:.1f} over {plain:.1f} ms")
    small = ["dataset=digits", "model.hidden=[64]", "optimizer=downpour", *LIMITED, *OFTEN, "stop.updates=300"]
    ours, size = _exchange(small, data)
    empty = _call_ms(0)
    what = f"ray: exchange of {size / 1e3:.0f} KB over an empty call of an actor"
    yield Line(what, ours / empty, "ratio", "<= 1.3", f"{ours:.1f} over {empty:.1f} ms")


def _exchange(task: list[str], data: Path) -> tuple[float, int]:
    """Return the median milliseconds of an exchange of a run, and the bytes of a commit."""
    commits = run(*task, data=data).commits
    return 1e3 * float(commits["exchange_s"].iloc[SETTLED:].median()), int(commits["bytes_up"].iloc[0])


def _median_ms(work: Callable[[], Any], repeats: int = 40) -> float:
    seconds = []
    for _ in range(repeats):
        began = time.perf_counter()
        work()
        seconds.append(time.perf_counter() - began)
    return 1e3 * statistics.median(seconds[repeats // 4 :])


def _call_ms(size: int) -> float:
    """Return the median milliseconds in which an actor takes an array of that many bytes and returns it."""

    class Echo:
        async def echo(self, *arrays: np.ndarray) -> tuple[np.ndarray, ...]:
            return arrays

    with local_cluster.started(2) as ray:
        actor = ray.remote(Echo).options(num_cpus=0).remote()
        arrays = [np.ones(size, np.uint8)] if size else []
        return _median_ms(lambda: ray.get(actor.echo.remote(*arrays)))

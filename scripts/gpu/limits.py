"""The rates that nothing on this machine can exceed: of copies on the device, to the host and back, and of products."""

import statistics
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import jax
import numpy as np

from distopt.launchers.ray.transport.shared_memory import nearby
from distopt.training.plan.flops import product_rate
from scripts.gpu.line import Line
from scripts.gpu.sizes import Sizes

REPEATS = 9


def limits(sizes: Sizes, folder: Path) -> Iterator[Line]:
    """Measure copies of each size, and products of matrices."""
    del folder
    kind = jax.devices()[0].device_kind
    for size in sizes.copied:
        rates = copies(size)
        for name, rate in rates.items():
            yield Line(f"{name}, {size / 1e6:,.1f} MB", rate / 1e9, "GB/s", "", kind)
    for precision in ("float32", "bf16"):
        yield Line(f"products of matrices, {precision}", product_rate(precision) / 1e12, "TFLOP/s", "", kind)


def copies(size: int) -> dict[str, float]:
    """Return bytes per second of copies of `size` bytes, by what is copied.

    A copy on the device reads and writes. A copy to the host ends in memory that is there already, as the slot of a
    worker's commit.
    """
    rng = np.random.default_rng(0)
    host = rng.random(size // 4, np.float32)
    near, change = jax.device_put(host), jax.jit(lambda a: -a)

    def fresh() -> jax.Array:  # else JAX would give back what it has copied before
        return jax.block_until_ready(change(near))

    def through_pinned_memory(array: jax.Array) -> None:
        np.copyto(host, np.asarray(nearby([array])[0]))

    return {
        "copy on the device": 2 * size / _seconds(fresh, lambda a: jax.block_until_ready(change(a))),
        "device to host, as JAX does it": size / _seconds(fresh, lambda a: np.copyto(host, np.asarray(a))),
        "device to host, through pinned memory": size / _seconds(fresh, through_pinned_memory),
        "host to device": size / _seconds(lambda: host, lambda a: jax.block_until_ready(jax.device_put(a))),
    }


def _seconds(prepare: Callable[[], Any], work: Callable[[Any], Any]) -> float:
    """Return the median seconds of `work` on what `prepare` returns, without the first time."""
    seconds = []
    for _ in range(REPEATS):
        given = prepare()
        began = time.perf_counter()
        work(given)
        seconds.append(time.perf_counter() - began)
    return statistics.median(seconds[1:])

"""Speed of simulations: beside one worker's plain loop, and with many workers or clients."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import numpy as np
import pandas as pd

from scripts.bench.tools import LIMITED, Measure, compared, make_images, plain_loop, run

SIM = ["launcher=sim", "dataset=npz", *LIMITED]
MODELS = {  # title, model, shape of a sample, workers, windows of the run and of the plain loop
    "small": ("small MLP", "model.hidden=[64]", (8, 8), 64, 6400, 2000),
    "thesis": ("thesis MLP", "model=mlp_thesis", (28, 28), 20, 40, 12),
}


def throughput(name: str, data: Path) -> Iterator[Measure]:
    """Measure the steps per second of all asynchronous workers together."""
    title, model, shape, workers, updates, windows = MODELS[name]
    task, file = [model, "batch_size=32", "optimizer.window=10"], make_images(data, shape)

    def ours() -> float:
        result = run(*task, *SIM, "optimizer=adag", f"workers={workers}", f"stop.updates={updates}", data=file)
        return float(result.commits["steps"].sum() / result.info["train_s"])

    plain = partial(plain_loop, task, file, windows)
    yield compared(f"ADAG, {title}, {workers} workers", "steps/s", ours, "one worker in plain JAX", plain)


def many_workers(data: Path) -> Iterator[Measure]:
    """Measure the commits per second and the memory of 10,000 workers."""
    task = [*SIM, "optimizer=adag", "optimizer.window=1", "dataset.partition=shared", "stop.updates=50000"]
    many, few = (run(*task, f"workers={n}", data=make_images(data, (8, 8), 1000)).info for n in (10_000, 100))
    what = "ADAG, small MLP, 10,000 workers"
    rates, sizes = [50_000 / it["train_s"] for it in (many, few)], [it["peak_memory_bytes"] / 1e9 for it in (many, few)]
    yield Measure(f"{what}, one step per commit", "commits/s", rates[:1], "100 workers", rates[1:])
    yield Measure(f"{what}: peak memory", "GB", sizes[:1], "100 workers", sizes[1:])


def sampled(data: Path) -> Iterator[Measure]:
    """Measure what clients cost that are absent from a round."""

    def milliseconds(clients: int) -> float:
        task = [*SIM, "optimizer=fedavg", "batch_size=10", "optimizer.window=10", "stop.updates=50"]
        file = make_images(data, (8, 8), 20 * clients)
        result = run(*task, f"workers={clients}", f"clients.share={100 / clients}", data=file)
        return float(1e3 * result.info["train_s"] / result.summary["updates"])

    what = "a round of FedAvg, small MLP, 100 of 10,000 clients"
    yield compared(what, "ms", partial(milliseconds, 10_000), "100 of 100 clients", partial(milliseconds, 100))


def write_absences(path: Path, unit: str, span: float) -> Path:
    """Write ten absences for each of 10,000 clients, which keep about a third of them away during `span`."""
    rng, count = np.random.default_rng(0), 100_000
    starts = rng.uniform(0, span, count)
    times = {f"start_{unit}": starts, f"end_{unit}": starts + rng.exponential(span / 25, count)}
    table = pd.DataFrame({"worker": np.arange(count) % 10_000, **times})
    table.round(0 if unit == "round" else 3).to_csv(path, index=False)
    return path


def measure_absences(data: Path) -> Iterator[Measure]:
    """Measure what a trace of 100,000 absences adds to a round of sampled clients."""
    rounds, file = 300, make_images(data, (8, 8), 200_000)
    task = [*SIM, "optimizer=fedavg", "batch_size=10", "optimizer.window=10", f"stop.updates={rounds}"]

    def time_round(*overrides: str) -> float:
        result = run(*task, "workers=10000", "clients.share=0.01", *overrides, data=file)
        return float(1e3 * result.info["train_s"] / result.summary["updates"])

    for unit, words, span in (("round", "rounds", rounds), ("s", "seconds", 0.2 * rounds)):
        trace = f"cluster.failures.trace={write_absences(data.with_name('absences.csv'), unit, span)}"
        what = f"a round of FedAvg, small MLP, 100 of 10,000 clients, 100,000 absences in {words}"
        yield compared(what, "ms", partial(time_round, trace), "without absences", time_round)

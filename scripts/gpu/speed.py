"""Steps per second of real workers and in virtual time over the plain loop, exchanges, memory, and the grid."""

import math
import time
from collections.abc import Iterator, Sequence
from itertools import product
from pathlib import Path
from typing import Any

import distopt
from distopt.records import ANSWERED
from scripts.bench.tools import LIMITED, plain_loop, run
from scripts.gpu.bits import replayed
from scripts.gpu.limits import copies
from scripts.gpu.line import Line
from scripts.gpu.sizes import Sizes

GRID, EPOCHS = 98, 40  # cells of the thesis's grid, and passes over the data in each
GRID_S = 60  # after which no further cell is begun
SETTLED = 2  # windows of a worker after which its memory has been touched


def workers(sizes: Sizes, folder: Path) -> Iterator[Line]:
    """Measure workers on real processes that share the device; of the first model also what else can be read off."""
    data = sizes.data(folder)
    plain: dict[str, float] = {}
    first = next(iter(sizes.models))

    def measure(name: str, overrides: Sequence[str], n: int) -> Iterator[Line]:
        plain[name] = plain.get(name) or plain_loop(list(overrides), data)
        found = run(*overrides, *LIMITED, f"workers={n}", f"stop.updates={n * sizes.windows}", data=data)
        yield _over_plain(f"ray: steps/s over plain loop, {name}, {n} workers", _speed(found), plain[name])
        if name == first:
            yield _memory(found, n)
        if (name, n) == (first, min(sizes.workers)):
            yield _exchange(found)
            yield replayed(overrides, n, data)

    def precision() -> Iterator[Line]:
        rounded = plain_loop([*sizes.models["gpt"], "model.precision=bf16"], data)
        yield _over_plain("plain loop: gpt in bfloat16 over float32", rounded, plain["gpt"])

    for n in sizes.workers:
        for name, overrides in sizes.models.items():
            yield from _whatever(f"ray: {name}, {n} workers", measure(name, overrides, n))
    if "gpt" in plain:
        yield from _whatever("plain loop: gpt in bfloat16", precision())


def virtual(sizes: Sizes, folder: Path) -> Iterator[Line]:
    """Measure worker-steps per second in virtual time, many windows at once."""
    data = sizes.data(folder)
    plain = plain_loop(list(sizes.small), data, 100)
    for n in sizes.virtual:
        given = [*sizes.small, *LIMITED, "launcher=sim", "dataset.partition=shared", f"workers={n}"]
        found = run(*given, f"stop.updates={n * sizes.windows}", data=data)
        speed = found.commits["steps"].sum() / found.info["train_s"]
        yield _over_plain(f"sim: worker-steps/s over plain loop, {n} workers", speed, plain)


def grid(sizes: Sizes, folder: Path) -> Iterator[Line]:
    """Estimate the minutes of the thesis's grid of 98 runs from some of its cells, of which a part is trained."""
    source = ("dataset=npz", f"dataset.file={sizes.data(folder)}", f"epochs={EPOCHS * sizes.share}")
    output, began = folder / "grid", time.monotonic()
    for values in product(*sizes.cells.values()):
        cell = map("{}={}".format, sizes.cells, values)
        made = distopt.run(["experiment=thesis/grid", *source, *sizes.grid, *cell, f"output={output}"])
        if made.status not in ANSWERED:
            raise SystemExit(f"{made.folder.name}: {made.status} ({made.info['reason']})")
        if time.monotonic() - began > GRID_S:
            break
    told = [distopt.load(each).info for each in sorted(output.iterdir()) if (each / "run.json").is_file()]
    train = sum(info["train_s"] for info in told) / sizes.share
    rest = sum(info[f"{phase}_s"] for info in told for phase in ("startup", "compile", "evaluate"))
    minutes = GRID / len(told) * (train + rest) / 60
    detail = f"from {len(told)} cells: {train / len(told):.1f} s of training each, {rest / len(told):.1f} s besides"
    yield Line(f"sim: the thesis's grid of {GRID} runs", minutes, "min", "<= 10", detail)


def _whatever(what: str, lines: Iterator[Line]) -> Iterator[Line]:
    """Yield lines; if one cannot be measured, say why in its place, so that the others are."""
    try:
        yield from lines
    except SystemExit as error:
        yield Line(what, math.nan, "", "", f"failed: {str(error).strip().splitlines()[-1]}")


def _over_plain(what: str, speed: float, plain: float) -> Line:
    return Line(what, speed / plain, "ratio", "", f"{speed:,.1f} over {plain:,.1f} steps/s")


def _speed(found: Any) -> float:
    """Return the steps per second of all workers together, without their first windows."""
    late = found.commits[found.commits["sequence"] > SETTLED]
    return float(late["steps"].iloc[1:].sum() / (late["time_s"].iloc[-1] - late["time_s"].iloc[0]))


def _memory(found: Any, n: int) -> Line:
    """Return the peak memory of the device, or of the host where the device is a CPU, over that of all replicas."""
    actors = found.info["actors"]
    peak = sum(actor["peak_device_bytes"] or actor["peak_memory_bytes"] for actor in actors)
    state = 3 * 4 * found.info["parameters"] * n  # parameters, and both moments of Adam
    detail = f"{peak / 2**20:,.0f} MiB in {len(actors)} actors on {actors[0]['device']}"
    return Line(f"ray: peak memory over parameters and Adam, {n} workers", peak / state, "ratio", "", detail)


def _exchange(found: Any) -> Line:
    """Return the median seconds of an exchange over those of its copies between device and host."""
    late = found.commits[found.commits["sequence"] > SETTLED]
    size, seconds = int(late["bytes_up"].iloc[0]), float(late["exchange_s"].median())
    rates = copies(size)
    least = size / rates["device to host, through pinned memory"] + size / rates["host to device"]
    detail = f"{1e3 * seconds:.2f} over {1e3 * least:.2f} ms, {size / 1e6:.1f} MB each way"
    return Line("ray: an exchange over its copies to the host and back", seconds / least, "ratio", "", detail)

"""Shared parts of the benchmarks: data, runs in their own processes, and the plain loop."""

import os
import resource
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

LIMITED = ["epochs=null", "evaluate.points=1", "evaluate.samples=1"]  # benchmarks set the updates, and hardly evaluate

TIMES = 3  # repetitions; `--times` sets it


class Measure(NamedTuple):
    """A line of the published table: the value of each repetition, and those of what it is compared with."""

    what: str
    unit: str
    values: Sequence[float]
    other: str = ""
    others: Sequence[float] = ()


def make_images(path: Path, shape: tuple[int, ...] = (28, 28), samples: int = 10_000) -> Path:
    """Write random data in the shape of MNIST (or another), because speed does not depend on the pictures."""
    rng = np.random.default_rng(0)
    x, y = rng.random((samples + 2_000, *shape), np.float32), rng.integers(0, 10, samples + 2_000).astype(np.int32)
    np.savez(path, train_x=x[:samples], train_y=y[:samples], validation_x=x[samples:], validation_y=y[samples:])
    return path


def run(*overrides: str, data: Path, **variables: str) -> Any:
    """Run `distopt run` in its own process, and load the result; say so, as it may take a minute.

    Args:
        overrides: of the run.
        data: an .npz file, for `dataset=npz`.
        variables: of the process's environment.
    """
    import distopt

    print("distopt run", *overrides, file=sys.stderr, flush=True)
    with_data = [f"dataset.file={data}", "dataset=npz"] if "dataset=npz" in overrides else []
    rest = [override for override in overrides if override != "dataset=npz"]
    output = tempfile.mkdtemp(dir=data.parent)
    command = [sys.executable, "-m", "distopt", "run", "budget=per_worker", *rest, *with_data, f"output={output}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False, env={**os.environ, **variables})
    if done.returncode:
        raise SystemExit(f"{' '.join(command)}\n{done.stderr}")
    (folder,) = Path(output).iterdir()
    return distopt.load(folder)


def plain_loop(overrides: list[str], data: Path, windows: int = 12) -> float:
    """Return the steps per second of the plain loop, measured in its own process; see `plain_loop.measure`."""
    arguments = f"{overrides!r}, {str(data)!r}, {windows}"
    return elsewhere(f"from scripts.bench.plain_loop import measure; print(measure({arguments}))")


def elsewhere(code: str) -> float:
    """Return the number that Python code prints last in a process of its own, which finds no compiled programs.

    It keeps the memory of arrays as the processes of a run do.
    """
    code = f"from distopt.system import process; process.keep_memory(); {code}"
    told = {**os.environ, "JAX_ENABLE_COMPILATION_CACHE": "false"}
    root = Path(__file__).parents[2]
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False, cwd=root, env=told)
    if done.returncode:
        raise SystemExit(done.stderr)
    return float(done.stdout.split()[-1])


def time_module(arguments: list[str]) -> tuple[float, str]:
    """Return the processor seconds and the output of `python -m`, on one core and without compiled programs."""
    command = ["taskset", "-c", str(min(os.sched_getaffinity(0))), sys.executable, "-m", *arguments]
    variables = {**os.environ, "JAX_ENABLE_COMPILATION_CACHE": "false"}
    start = resource.getrusage(resource.RUSAGE_CHILDREN)
    root = Path(__file__).parents[2]
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=root, env=variables)
    if done.returncode:
        raise SystemExit(done.stderr)
    end = resource.getrusage(resource.RUSAGE_CHILDREN)
    return end.ru_utime + end.ru_stime - start.ru_utime - start.ru_stime, done.stdout


def in_turns(*sides: Callable[[], Any]) -> list[tuple[Any, ...]]:
    """Call the sides one after the other, `TIMES` times; return the results of each."""
    return list(zip(*[[side() for side in sides] for _ in range(TIMES)], strict=True))


def repeated(what: str, unit: str, measure: Callable[[], float]) -> Measure:
    """Measure something several times."""
    return Measure(what, unit, in_turns(measure)[0])


def compared(what: str, unit: str, ours: Callable[[], float], other: str, theirs: Callable[[], float]) -> Measure:
    """Measure two sides in turns."""
    values, others = in_turns(ours, theirs)
    return Measure(what, unit, values, other, others)

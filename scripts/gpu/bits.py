"""What has the same bits when it is computed again, and how far apart it is where it has not."""

import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import jax
import numpy as np

from distopt import config
from distopt.training import building
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.worker_programs import Replica
from distopt.trees import named
from scripts.bench.tools import LIMITED, run
from scripts.gpu.line import Line
from scripts.gpu.sizes import Sizes

COMMITS = 10  # of each worker in a run that is replayed
DETERMINISTIC = "--xla_gpu_deterministic_ops=true --xla_gpu_autotune_level=0"


def bits(sizes: Sizes, folder: Path) -> Iterator[Line]:
    """Compute a window of each model twice, and runs in virtual time twice, each compiled in a process of its own."""
    data = sizes.data(folder)
    for name, overrides in sizes.models.items():
        yield _line(f"a window twice, {name}", _windows(overrides, data))
    first = [*next(iter(sizes.models.values())), *LIMITED, "launcher=sim", "launcher.width=1", "workers=2"]
    first.append(f"stop.updates={sizes.windows}")
    flags = os.environ.get("XLA_FLAGS", "")
    for words, more in (("", ""), (", deterministic", DETERMINISTIC)):
        os.environ["XLA_FLAGS"] = f"{flags} {more}".strip()
        with ThreadPoolExecutor(2) as pool:
            pair = list(pool.map(lambda _: _center(run(*first, data=data).folder), range(2)))
        yield _line(f"a run twice, compiled anew{words}", pair, more)


def replayed(overrides: Sequence[str], workers: int, data: Path) -> Line:
    """Make a short run of real workers and repeat it, both with products in full precision: else rounding grows."""
    exact = {"JAX_DEFAULT_MATMUL_PRECISION": "highest"}
    found = run(*overrides, *LIMITED, f"workers={workers}", f"stop.updates={COMMITS * workers}", data=data, **exact)
    command = [sys.executable, "-m", "distopt", "replay", str(found.folder)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, env=os.environ | exact)
    told = (done.stdout or done.stderr).strip().splitlines()[-1]
    return Line("replay of real workers: 0 if it is the same", done.returncode, "", "0", told)


def _windows(overrides: Sequence[str], data: Path) -> list[dict[str, np.ndarray]]:
    """Return the parameters after the same window, computed twice by one program."""
    source = [f"dataset.file={data}"] if "dataset=npz" in overrides else []
    plain = config.validate(config.compose([*overrides, *source, "launcher=sim", "steps=1000", "epochs=null"]))
    made = building.build(plain)
    replica, batches = Replica(made), Itinerary(made, 0).next()
    return [named(jax.device_get(replica.fly(replica.begin(), batches).window.end)) for _ in range(2)]


def _center(folder: Path) -> dict[str, Any]:
    with np.load(folder / "model.npz") as arrays:
        return dict(arrays)


def _line(what: str, pair: Sequence[dict[str, np.ndarray]], detail: str = "") -> Line:
    """Return how far two sets of parameters are apart over their norm; 0 if every bit is the same."""
    one, other = (np.concatenate([array.ravel() for array in each.values()]).astype(np.float64) for each in pair)
    return Line(what, float(np.linalg.norm(one - other) / np.linalg.norm(one)), "apart", "", detail)

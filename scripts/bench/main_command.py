"""The wall time of the first command that a user types, beside a script that only starts Ray and three actors."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from scripts.bench.tools import Measure, in_turns
from scripts.tools.processes import node_environment

RUN = "run optimizer=adag workers=16"
#: as many actors as the run has on two cores; each imports JAX and finds its device, and none trains
BARE = """
import ray

@ray.remote(num_cpus=0)
class Actor:
    def count_devices(self):
        import jax
        return jax.device_count()

ray.init(address="local", include_dashboard=False, num_cpus=2, resources={"TPU": 0}, object_store_memory=2**28)
actors = [Actor.remote() for _ in range(3)]
ray.get([actor.count_devices.remote() for actor in actors])
ray.shutdown()
"""


def measure_command(data: Path) -> Iterator[Measure]:
    """Measure the command with an empty compilation cache and once more, in turns with the bare script."""
    with tempfile.TemporaryDirectory(dir="/tmp") as short:  # for the names of Ray's sockets
        folder = Path(short)
        _time_python(folder, data.parent, "-c", "import matplotlib.font_manager")  # lists the fonts, once
        bare, pairs = in_turns(partial(_time_python, folder, data.parent, "-c", BARE), partial(_time_twice, folder))
    first, second = zip(*pairs, strict=True)
    yield Measure(f"a first `distopt {RUN}`", "s", first, "a bare Ray script", bare)
    yield Measure("the same command again", "s", second, "a bare Ray script", bare)


def _time_twice(folder: Path) -> tuple[float, float]:
    run = partial(_time_python, folder, Path(tempfile.mkdtemp(dir=folder)), "-m", "distopt", *RUN.split())
    return run(), run()


def _time_python(folder: Path, cache: Path, *arguments: str) -> float:
    """Return the seconds of a process in a new working directory; its cluster stays on loopback and sends nothing."""
    variables = os.environ | node_environment(folder) | {"RAY_TMPDIR": str(folder), "JAX_PLATFORMS": "cpu"}
    variables |= {"XDG_CACHE_HOME": str(cache), "MPLCONFIGDIR": str(folder / "fonts")}
    for name in ("RAY_ADDRESS", "JAX_COMPILATION_CACHE_DIR"):
        variables.pop(name, None)
    work, began = tempfile.mkdtemp(dir=folder), time.perf_counter()
    done = subprocess.run([sys.executable, *arguments], cwd=work, env=variables, capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(done.stderr)
    return time.perf_counter() - began

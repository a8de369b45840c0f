"""How long people wait: for commands that train nothing, and for a sweep of short runs on Ray."""

import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from scripts.bench.tools import TIMES, Line, in_turns
from scripts.tools import folders

ASKED = {  # commands that train nothing, and how many seconds of processor time they may take
    "--help": 0.4,
    "list": 0.4,
    "predict optimizer=adag workers=16": 1.5,
    "compare {runs}": 1.5,
}


def start(data: Path) -> Iterator[Line]:
    """Measure a sweep of ten short runs on Ray over one of them, as whole commands with cached programs."""

    def seconds(seeds: int) -> float:
        with tempfile.TemporaryDirectory(dir=data.parent) as output:
            words = ["-m", "workers=2", "epochs=1", f"seed=range({seeds})", f"output={output}"]
            began = time.perf_counter()
            subprocess.run([sys.executable, "-m", "distopt", "run", *words], check=True, capture_output=True)
            return time.perf_counter() - began

    seconds(1)
    ratio, detail = in_turns(lambda: seconds(10), lambda: seconds(1), 1, "s")
    yield Line("ray: a sweep of ten short runs over one", ratio, "ratio", "<= 3", detail)


def commands(data: Path) -> Iterator[Line]:
    """Measure the processor time of commands that train nothing."""
    runs = data.parent / "ten"
    folders.sweep(runs, workers=[4], windows=[10, 20])
    for command, most in ASKED.items():
        words = command.format(runs=runs).split()
        seconds = min(_processor_time(words) for _ in range(TIMES))
        name = command.format(runs="on ten runs")
        yield Line(f"distopt {name}: processor time", seconds, "s", f"<= {most}", f"least of {TIMES}")


def _processor_time(words: list[str]) -> float:
    """Return the seconds of processor time of a command."""

    def spent() -> float:
        used = resource.getrusage(resource.RUSAGE_CHILDREN)
        return used.ru_utime + used.ru_stime

    before = spent()
    subprocess.run([sys.executable, "-m", "distopt", *words], check=True, capture_output=True)
    return spent() - before

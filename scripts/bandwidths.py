"""Calibrate a cluster on one run, predict the same run at other bandwidths, and compare with real runs there.

    python -m scripts.bandwidths [FOLDER]

Four hosts on this machine, network namespaces with lines of the rates below, train the same model with three workers.
It needs root on Linux, and two cores that nothing else uses. Runs that FOLDER has are not repeated; it is
results/bandwidths by default.
The table goes to results/published/simulation.md.
"""

import argparse
import shutil
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import numpy as np

from distopt.cluster import Cluster, schedule
from distopt.errors import ResultsError
from distopt.launchers.workload import workload_from_config
from distopt.metrics.convergence import curve, to_target
from distopt.runs import results
from distopt.runs.results import Run
from scripts.tools.network import Network
from scripts.tools.processes import EXECUTABLE, Launched

PAGE = Path(__file__).parents[1] / "results" / "published" / "simulation.md"
BEGIN, END = "<!-- bandwidths -->\n", "<!-- end -->"
MEASURED, OTHERS = 1000, (500, 200)  # Mbit/s: of the run that is calibrated on, and of those that are predicted
SETUP = ["workers=3", "model.hidden=[1000,2000,1000]", "optimizer.window=1", "batch_size=16", "steps=30"]
SETUP += ["local=sgd", "local.learning_rate=0.02", "evaluate.every=5", "evaluate.samples=1", "budget=per_worker"]
DRAWS = range(100)  # of the delays, whose mean counts: it is chance which workers send at the same time
TIMES = 3  # that each real run is made, for the same reason
LOSS = 1.5  # of the center on the validation data: the target


class Outcome(NamedTuple):
    """What a run was like: milliseconds per update, mean staleness, seconds until the loss was reached."""

    update_ms: float
    staleness: float
    target_s: float

    @classmethod
    def of(cls, times: Sequence[float], staleness: Sequence[int], target: float) -> "Outcome":
        """Return the outcome of updates of one commit each, at these times; the target is reached at such an update."""
        numbers = np.arange(1, len(times) + 1)
        update_ms = 1000 * (times[-1] - times[0]) / (len(times) - 1)
        target_s = float(np.interp(target, numbers, times)) if target <= numbers[-1] else float("inf")
        return cls(update_ms, float(np.mean(staleness)), target_s)


def measured(runs: Sequence[Run]) -> Outcome:
    """Return the mean outcome of finished runs."""
    found = [Outcome.of([*run.commits["time_s"]], [*run.commits["staleness"]], reached(run)) for run in runs]
    return Outcome(*np.mean(found, axis=0))


def predicted(run: Run) -> Outcome:
    """Return the mean outcome of a run in virtual time over many draws of its delays.

    What it learns with each update is that of the one run, whose seed is that of the measured one.
    """
    cluster, load, found = Cluster.from_settings(run.config["cluster"]), workload_from_config(run.config), []
    for seed in DRAWS:
        updates = list(schedule(cluster, load._replace(seed=seed)))
        staleness = [update.commits[0].staleness for update in updates]
        found.append(Outcome.of([update.time_s for update in updates], staleness, reached(run)))
    return Outcome(*np.mean(found, axis=0))


def reached(run: Run) -> float:
    """Return the update at which the center reaches the target, between two evaluations."""
    return to_target(curve(run.evals, "loss", x="updates"), LOSS, "lower", interpolate=True)


def measure(folder: Path) -> None:
    """Make the real runs that the folder does not have, or that were cut off."""
    names = [(rate, f"real-{rate}-{i}") for i in range(TIMES) for rate in (MEASURED, *OTHERS)]
    missing = [(rate, name) for rate, name in names if not _finished(folder / name)]
    if not missing:
        return
    with Network(0, 1, 1, 1) as network:
        where = (f"launcher.address={network.address}", "launcher.placement=SPREAD", f"output={folder}")
        for rate, name in missing:
            network.rate(rate * 1e6 / 8)
            command = ("run", *where, *SETUP, f"name={name}")
            with Launched(*command, cwd=folder, before=network.on(1), **network.environment) as launched:
                assert launched.end() == 0, launched.output


def _finished(folder: Path) -> bool:
    """Return whether a folder has a finished run; remove the remains of another one."""
    if not folder.exists():
        return False
    with suppress(ResultsError):
        if results.load(folder).finished:
            return True
    shutil.rmtree(folder)
    return False


def predict(folder: Path) -> None:
    """Repeat the runs in virtual time, on the cluster that one of them was."""
    _distopt("calibrate", folder / f"real-{MEASURED}-0", "--output", folder / "cluster" / "calibrated.yaml")
    for rate in (MEASURED, *OTHERS):
        lines = [f"cluster.network.{way}.bytes_per_s={rate * 1e6 / 8}" for way in ("up", "down")]
        where = ("--config-dir", folder, "launcher=sim", "cluster=calibrated", f"output={folder}")
        shutil.rmtree(folder / f"predicted-{rate}", ignore_errors=True)
        _distopt("run", *where, *SETUP, *lines, f"name=predicted-{rate}")


def _distopt(*arguments: str | Path) -> None:
    subprocess.run([EXECUTABLE, *map(str, arguments)], check=True, capture_output=True)


def table(folder: Path) -> str:
    """Return what was measured and predicted at each bandwidth."""
    lines = ["| link | | time per update | mean staleness | time to the target |", "|---|---|---|---|---|"]
    for rate in (MEASURED, *OTHERS):
        real = measured([results.load(folder / f"real-{rate}-{i}") for i in range(TIMES)])
        found = predicted(results.load(folder / f"predicted-{rate}"))
        errors = 100 * (np.array(found) / np.array(real) - 1)
        lines.append(f"| {rate} Mbit/s | measured | {_words(real)} |")
        lines.append(f"| | predicted | {_words(found)} |")
        lines.append("| | error | " + " | ".join(f"{error:+.1f} %" for error in errors) + " |")
    return "\n".join(lines) + "\n"


def _words(outcome: Outcome) -> str:
    return f"{outcome.update_ms:.1f} ms | {outcome.staleness:.2f} | {outcome.target_s:.1f} s"


def main(folder: Path) -> None:
    """Measure, predict, and write the table."""
    folder.mkdir(parents=True, exist_ok=True)
    measure(folder)
    predict(folder)
    before, _, rest = PAGE.read_text(encoding="utf-8").partition(BEGIN)
    PAGE.write_text(f"{before}{BEGIN}{table(folder)}{END}{rest.partition(END)[2]}", encoding="utf-8")
    print(table(folder))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the hosts end with this process
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", metavar="FOLDER", nargs="?", type=Path, default=Path("results/bandwidths"))
    main(parser.parse_args().folder.absolute())

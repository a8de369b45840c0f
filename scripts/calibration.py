"""Check that a calibrated cluster reproduces the spread of staleness and the final accuracy of real runs.

    python -m scripts.calibration [FOLDER]

Each configuration runs on Ray with several seeds. Each run is simulated on the cluster calibrated on it and, as a
control, on `cluster=homogeneous`. It needs MNIST and two idle cores for about five minutes.
Runs that FOLDER has are not repeated; it is results/calibration by default.
The table goes to results/published/simulation.md.
"""

import argparse
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

import distopt
from distopt.cluster.calibrate import calibrate
from distopt.config import compose, validate
from distopt.runs.results import Run

PAGE = Path(__file__).parents[1] / "results" / "published" / "simulation.md"
BEGIN, END = "<!-- calibration -->\n", "<!-- end -->"
SETUP = ["dataset=mnist", "model.hidden=[256]", "batch_size=64", "epochs=3", "evaluate.points=2", "budget=per_worker"]
CONFIGURATIONS = {
    "Downpour, 4 workers in 4 processes": ["optimizer=downpour", "workers=4", "launcher.workers_per_actor=1"],
    "AGN, 8 workers in 4 processes": ["optimizer=agn", "workers=8", "launcher.workers_per_actor=2"],
    "ADAG, 16 workers in 2 processes": ["optimizer=adag", "workers=16", "launcher.workers_per_actor=8"],
}
ON_TWO_CORES = "launcher.cpus_per_actor=0.4"
SEEDS = range(5)


def made(config: dict[str, Any], folder: Path) -> Run:
    """Return the run in a folder; make it first if there is none."""
    run = distopt.load(folder) if folder.exists() else None
    run = run or distopt.run(config | {"output": str(folder.parent), "name": folder.name})
    if not run.finished:
        raise SystemExit(f"{folder}: the run is {run.status}; remove the folder to repeat it")
    return run


def measure(overrides: Sequence[str], folder: Path) -> dict[str, list[Run]]:
    """Return the real runs of a configuration, those on its calibrated cluster, and the control."""
    configs = [validate(compose([*SETUP, *overrides, ON_TWO_CORES, f"seed={seed}"])) for seed in SEEDS]
    real = [made(config, folder / f"ray-{config['seed']}") for config in configs]
    default = validate(compose(["launcher=sim"]))

    def simulated(name: str, run: Run, cluster: dict[str, Any]) -> Run:
        return made(run.config | {"launcher": default["launcher"], "cluster": cluster}, folder / f"{name}-{run.seed}")

    return {
        "Ray": real,
        "calibrated": [simulated("calibrated", run, calibrate(run.commits).settings("calibrated")) for run in real],
        "homogeneous": [simulated("homogeneous", run, default["cluster"]) for run in real],
    }


def row(runs: Sequence[Run]) -> str:
    """Return the pooled staleness of some runs, and mean and standard deviation of their final accuracy."""
    staleness = pd.concat([run.commits["staleness"] for run in runs])
    quantiles = ", ".join(f"{value:.0f}" for value in staleness.quantile([0.05, 0.25, 0.75, 0.95]))
    final = 100 * np.array([run.summary["validation_accuracy_final"] for run in runs])
    return f"{quantiles} | {staleness.std():.2f} | {final.mean():.2f} ± {final.std(ddof=1):.2f}"


def main(folder: Path) -> None:
    """Measure, simulate, and write the table."""
    lines = [
        "| configuration | cluster | staleness: 5, 25, 75, 95 % | its std | accuracy (%) |",
        "|---|---|---|---|---|",
    ]
    for name, overrides in CONFIGURATIONS.items():
        found = measure(overrides, folder / name.partition(",")[0].lower())
        lines += [f"| {name if kind == 'Ray' else ''} | {kind} | {row(runs)} |" for kind, runs in found.items()]
    table = "\n".join(lines) + "\n"
    before, _, rest = PAGE.read_text(encoding="utf-8").partition(BEGIN)
    PAGE.write_text(f"{before}{BEGIN}{table}{END}{rest.partition(END)[2]}", encoding="utf-8")
    print(table)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", metavar="FOLDER", nargs="?", type=Path, default=Path("results/calibration"))
    main(parser.parse_args().folder.absolute())

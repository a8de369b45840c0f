"""Three tuned optimizers over the rate of failures: the figure in docs/faults.md.

    python -m scripts.failures                    # about half an hour; writes results/published/failures.csv
    python -m scripts.images --only failures      # draws that table

Failures come from traces, so that all methods meet the same ones. A method is tuned on one trace for each rate. Its
best setting then trains with new seeds, each on a new trace, and is evaluated on the test half.
"""

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from matplotlib.figure import Figure

import distopt
from distopt.analysis.goal import HOLD
from distopt.metrics import convergence, statistics
from distopt.report.figures.style import PAGE, color

TABLE = Path(__file__).parents[1] / "results" / "published" / "failures.csv"
WORKERS, DOWNTIME_S, BUDGET_S, TARGET = 8, 2.0, 200, 0.96
RATES = (0, 1.5, 3, 7.5)  # failures of a worker in a minute, which keep it away for 0, 5, 10 and 25 % of the time
FINAL_SEEDS = range(100, 116)
TASK = [
    *("launcher=sim", "launcher.width=1", "cluster=wan", "cluster.step.seconds=0.1", f"workers={WORKERS}"),
    *("epochs=null", f"stop.seconds={BUDGET_S}"),
]
FINAL = ["held_out=test", "evaluate.start=2", f"stop.accuracy={TARGET}", f"stop.hold={HOLD}"]
BARRIERS, ASYNCHRONOUS = ("synchronous", "diloco"), "async_diloco"


def write_trace(folder: Path, rate: float, seed: int) -> list[str]:
    """Write outages of equal length with exponential times between them; return the overrides that choose them."""
    if not rate:
        return []
    count, path = int(rate * BUDGET_S), folder / f"absences-{rate}-{seed}.csv"
    uptimes = np.random.default_rng(seed).exponential(60 / rate - DOWNTIME_S, (count, WORKERS))
    ends = np.cumsum(uptimes + DOWNTIME_S, axis=0).ravel()
    table = pd.DataFrame({"worker": np.tile(range(WORKERS), count), "start_s": ends - DOWNTIME_S, "end_s": ends})
    table[table["start_s"] < 2 * BUDGET_S].round(3).to_csv(path, index=False)
    return [f"cluster.failures.trace={path}"]


def measure_condition(folder: Path, rate: float, policy: str) -> Iterator[dict[str, Any]]:
    """Yield a row for each final run; only the optimizers with a barrier can `continue` in place of `wait`."""
    optimizers = BARRIERS if policy == "continue" else (*BARRIERS, ASYNCHRONOUS)
    task = [*TASK, *["launcher.on_worker_loss=continue"] * (policy == "continue")]
    search = [f"optimizer={','.join(optimizers)}", f"target={TARGET}", f"output={folder / f'{policy}-{rate}-0'}"]
    tuning = distopt.tune([*task, *search, *write_trace(folder, rate, 0)])
    for optimizer, setting in zip(tuning.table["optimizer"], tuning.table["setting"], strict=True):
        for seed in FINAL_SEEDS:
            chosen = [f"optimizer={optimizer}", *setting.split(), f"seed={seed}", *write_trace(folder, rate, seed)]
            run = distopt.run([*task, *FINAL, *chosen, f"output={folder / 'final'}"])
            time_s = convergence.to_hold(
                convergence.curve(run.columns, "accuracy", "validation", "time"), TARGET, HOLD, "higher"
            )
            measured = {"time_to_target_s": round(time_s, 2), "useful_share": round(run.summary["useful_share"], 3)}
            yield {"rate": rate, "policy": policy, "optimizer": optimizer, "seed": seed, **measured, "setting": setting}


def draw(path: Path) -> None:
    """Draw the medians of the stored table; those of the times with their 95 % intervals."""
    table = pd.read_csv(TABLE)
    table = pd.concat(
        [table[(table["rate"] == 0) & table["optimizer"].isin(BARRIERS)].assign(policy="continue"), table]
    )
    figure = Figure(figsize=(PAGE, 2.6), layout="constrained")
    times, shares = figure.subplots(1, 2, sharex=True)
    for place, ((optimizer, policy), runs) in enumerate(table.groupby(["optimizer", "policy"])):
        by_rate = runs.groupby("rate")
        rates = np.array([*by_rate.groups]) + 0.07 * (place - 2)
        median, low, high = np.array([statistics.median_interval([*each["time_to_target_s"]]) for _, each in by_rate]).T
        waits = policy == "wait" and optimizer in BARRIERS
        label = f"{optimizer}, {policy}" if optimizer in BARRIERS else str(optimizer)
        look: dict[str, Any] = {
            "color": color(str(optimizer)),
            "linestyle": "--" if waits else "-",
            "marker": "." if optimizer in BARRIERS else "x",
        }
        times.errorbar(rates, median, [median - low, high - median], elinewidth=0.6, **look)
        shares.plot(rates, 100 * by_rate["useful_share"].median(), label=label, **look)
    times.set(ylabel=f"time to accuracy {TARGET} (s)", xticks=RATES, yscale="log")
    times.set_yticks(ticks := [5, 10, 20, 40, 80], [*map(str, ticks)])
    times.minorticks_off()
    shares.set(ylabel="useful time (%)", ylim=(0, 100))
    figure.supxlabel(f"failures of each worker in a minute, {DOWNTIME_S:g} s each", fontsize=8)
    shares.legend(loc="center left", bbox_to_anchor=(1, 0.5))
    figure.savefig(path, dpi=170)


def main() -> None:
    """Measure under every condition; finished tunings are reused."""
    parser = argparse.ArgumentParser(prog="python -m scripts.failures", description=__doc__)
    parser.add_argument("--runs", type=Path, default=Path("build/failures"), help="the runs are kept here")
    folder = parser.parse_args().runs.absolute()
    folder.mkdir(parents=True, exist_ok=True)
    conditions = [(rate, policy) for rate in RATES for policy in ("wait", "continue") if rate or policy == "wait"]
    rows = [row for condition in conditions for row in measure_condition(folder, *condition)]
    pd.DataFrame(rows).to_csv(TABLE, index=False)


if __name__ == "__main__":
    main()

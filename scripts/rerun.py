"""Whether the order of a study's rows holds on Ray: `python -m scripts.rerun mnist_wan adag diloco synchronous`.

Each optimizer runs with the setting of its median search, on Ray and on a cluster model that is calibrated on one more
Ray run of the first optimizer. Both use the same fresh seeds and held-out samples. It needs idle cores.
"""

import argparse
from collections.abc import Mapping
from pathlib import Path

import pandas as pd

from distopt import process
from distopt.cluster.calibrate import calibrate
from distopt.cluster.files import write
from distopt.config.quoting import quoted
from distopt.launchers import reuse
from distopt.runner.display import Terminal
from distopt.runs import results
from distopt.study.carry_out import Result
from distopt.study.file import read
from distopt.tuning import outcome
from distopt.tuning.goal import Score
from distopt.tuning.search import Search, Task
from scripts.tools import study

FIRST, SEEDS = 300, 9
CLUSTERS = ("study", "calibrated", "ray")


def measured(result: Result, label: str, setting: str, folder: Path, where: str, seeds: range) -> tuple[Score, ...]:
    """Return the scores of a setting with other overrides for launcher and cluster."""
    (contender,) = (each for each in result.workload.contenders if each.label == label)
    words = (*contender.words, *where.split(), f"output={quoted(str(folder))}")
    task = Task(contender._replace(words=words, folder=str(folder)), result.workload.settings, result.goal)
    part = task.goal.reported_on
    (trial,) = Search(task, Terminal()).measure([tuple(setting.split())], seeds.start, len(seeds), part)
    return trial.scores


def rerun(result: Result, settings: Mapping[str, str], folder: Path) -> pd.DataFrame:
    """Return a row per optimizer with its median time to the target on each of `CLUSTERS`, and 95 % intervals."""
    seeds, ray = range(FIRST, FIRST + SEEDS), "launcher=ray cluster=homogeneous"
    (folder / "cluster").mkdir(parents=True, exist_ok=True)
    with reuse.across_runs():
        (pilot,) = measured(result, *next(iter(settings.items())), folder, ray, range(FIRST - 1, FIRST))
        if pilot.ending == "failed" or pilot.folder is None:
            raise SystemExit("the run to calibrate on has failed")
        real = {label: measured(result, label, setting, folder, ray, seeds) for label, setting in settings.items()}
    found = calibrate(results.load(pilot.folder).commits).settings("calibrated")
    write(folder / "cluster" / "calibrated.yaml", found, f"calibrated on {Path(pilot.folder).name}")
    rows = []
    for label, setting in settings.items():
        simulated = [measured(result, label, setting, folder, where, seeds) for where in ("", "cluster=calibrated")]
        row: dict[str, str | float] = {"optimizer": label}
        for name, scores in zip(CLUSTERS, (*simulated, real[label]), strict=True):
            row |= result.goal.interval([each.value for each in scores]).columns(name)
        rows.append(row | {"setting": setting})
    return pd.DataFrame(rows)


def orders(rows: pd.DataFrame) -> dict[str, str]:
    """Return the optimizers from the fastest to the slowest on each cluster; `<` only between disjoint intervals."""
    found = {}
    for name in CLUSTERS:
        ranked = rows.sort_values(name, kind="stable")
        apart = ranked[f"{name}_high"].shift() < ranked[f"{name}_low"]
        words = [f"{'<' if gap else '≈'} {label}" for gap, label in zip(apart, ranked["optimizer"], strict=True)]
        found[name] = " ".join(words)[2:]
    return found


def main() -> None:
    """Rerun some rows of a workload; print and keep their times. Finished runs are not repeated."""
    parser = argparse.ArgumentParser(description=__doc__)
    study.add_arguments(parser)
    known = read(study.NAME).optimizers
    parser.add_argument("optimizers", nargs="+", choices=known, metavar="NAME", help="the first needs a server")
    args = study.parse(parser)
    process.set_up()
    result = study.result_of(args.workload, args.study, transfer=True, file=args.file)
    chosen = outcome.table(result.tuned, result.goal).set_index("optimizer")["setting"]
    name = f"ray-{args.workload}"
    rows = rerun(result, {label: chosen[label] for label in args.optimizers}, (args.study / name).absolute())
    rows.to_csv(args.study / f"{name}.csv", index=False, float_format="%.4g")
    print(rows.round(3).to_string(index=False), *(f"{key}: {order}" for key, order in orders(rows).items()), sep="\n")


if __name__ == "__main__":
    main()

"""Times a simulated round of packaged methods beside a plain one, which is uncompressed synchronous SGD.

In a round, every worker takes one step and commits it. Windows are computed one by one, with the programs of real
workers. By default they compute with one thread, and times are processor times, which other load hardly changes.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from distopt.errors import ConfigError
from distopt.schema.choices import descriptions
from distopt.system import process
from scripts.bench import tools
from scripts.bench.tools import LIMITED, Measure

PLAIN = (
    "launcher=sim optimizer=synchronous optimizer.window=1 local=sgd local.learning_rate=0.001 batch_size=32 "
    "dataset.partition=shared workers=16 model.hidden=[280,280] stop.updates=100000"
)
#: each group, its choice in a plain round, and what its other choices need
GROUPS = {
    "optimizer": ("synchronous", ""),
    "compression": ("none", ""),
    "fold": ("mean", ""),
    "topology": ("none", " optimizer=dpsgd"),
}
SIZES = {
    "base": ("0.1 million parameters in 6 arrays, 16 workers", ""),
    "parameters": ("1 million parameters", "model.hidden=[965,965]"),
    "workers": ("160 workers", "workers=160"),
    "arrays": ("60 arrays", f"model.hidden=[{','.join(['58'] * 29)}]"),
}
NEAREST = {("topology=hypercube optimizer=dpsgd", "workers"): "workers=128"}  # for a method that refuses a size
SLOW = 5  # plain rounds above which the reference must give a reason
#: always published: written plainly, each would be slow at some size
WATCHED = [f"optimizer={name}" for name in ("ace", "iag", "ringleader", "ca2fl", "sandblaster", "gem")]
WATCHED += ["compression=qsgd"]


def list_methods(group: str) -> list[str]:
    """Return the overrides of every packaged choice of a group, except that of a plain round."""
    plain, needed = GROUPS[group]
    return [f"{group}={name}{needed}" for name in descriptions(group) if name != plain]


def list_overrides(changes: str) -> list[str]:
    """Return the overrides of a plain round, with some of them changed."""
    settings = dict(override.split("=", 1) for override in (*PLAIN.split(), *LIMITED, *changes.split()))
    return [f"{key}={value}" for key, value in settings.items()]


def find_worst(group: str, data: Path) -> Iterator[Measure]:
    """Scan a group; return each method's worst size if it is `SLOW` or `WATCHED`, or else the worst of all."""
    file = data.with_name("scan.json")
    command = [sys.executable, "-m", __name__, group, f"--times={tools.TIMES}", f"--output={file}"]
    subprocess.run(command, stdout=sys.stderr, check=True, cwd=Path(__file__).parents[2])
    yield from select_worst(json.loads(file.read_text()))


def select_worst(rows: Sequence[dict[str, Any]]) -> list[Measure]:
    """Return the lines that are published of the rows of `scan`."""
    by_method: dict[str, dict[str, Any]] = {}
    for row in sorted(rows, key=compute_ratio, reverse=True):
        by_method.setdefault(row["method"], row)
    worst = list(by_method.values())
    shown = [row for row in worst if compute_ratio(row) > SLOW or row["method"] in WATCHED]
    return [
        Measure(f"`{row['method']}`, {SIZES[row['size']][0]}", "ms", row["ms"], "a plain round", row["plain_ms"])
        for row in shown or worst[:1]
    ]


def compute_ratio(row: dict[str, Any]) -> float:
    """Return how many plain rounds a row's round takes."""
    return float(statistics.median(row["ms"]) / statistics.median(row["plain_ms"]))


def scan(methods: Sequence[str], size: str, times: int, clock: Callable[[], float]) -> Iterator[dict[str, Any]]:
    """Yield the milliseconds of some rounds of each method, and of the plain rounds with which they alternate."""
    plain = time_rounds(SIZES[size][1], clock)
    next(plain)
    for method in methods:
        began = clock()
        rounds = time_rounds(f"{NEAREST.get((method, size), SIZES[size][1])} {method}", clock)
        next(rounds)  # it compiles, and touches all memory
        start_s = clock() - began
        ms, plain_ms = zip(*[(next(rounds), next(plain)) for _ in range(times)], strict=True)
        yield {"method": method, "size": size, "ms": ms, "plain_ms": plain_ms, "start_s": start_s}


def time_rounds(overrides: str, clock: Callable[[], float]) -> Iterator[float]:
    """Train for ever, and yield the milliseconds of each round; raises ConfigError."""
    import jax

    from distopt.cluster import schedule
    from distopt.config import compose, validate
    from distopt.launchers import sim
    from distopt.launchers.inprocess.foreseen import Foreseen
    from distopt.launchers.inprocess.one_by_one import Single
    from distopt.launchers.workload import cluster, workload
    from distopt.rules.windows import Judged
    from distopt.training.building import build
    from distopt.training.worker.worker_programs import Replica

    experiment = sim.add_speeds(build(validate(compose(list_overrides(overrides)))))
    engine = Single(experiment, Replica(experiment, brief=True))
    steps_of = engine.windows.steps_of if isinstance(experiment.budget.until, Judged) else None
    coming = Foreseen(schedule(cluster(experiment), workload(experiment), steps_of), experiment.workers)
    updates, samples = iter(coming), experiment.config["workers"] * experiment.budget.batch_size
    while True:
        began, before = clock(), engine.samples
        while engine.samples - before < samples:
            list(engine.take(next(updates), coming))
        list(engine.flush())
        jax.block_until_ready(engine.save()[0])
        if engine.diverged:
            raise ConfigError(f"{overrides}: {engine.diverged}")
        yield 1e3 * (clock() - began) * samples / (engine.samples - before)


def main(arguments: list[str] | None = None) -> None:
    """Print a line for each method at each size."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("methods", nargs="*", default=list(GROUPS), help=f"overrides, or one of {', '.join(GROUPS)}")
    parser.add_argument("--size", choices=SIZES, action="append", help="what is ten times as large; default: all")
    parser.add_argument("--times", type=int, choices=range(1, 100), metavar="N", default=tools.TIMES, help="rounds")
    parser.add_argument("--wall", action="store_true", help="use all cores, and read the wall time")
    parser.add_argument("--output", type=Path, help="a JSON file for all rows")
    args = parser.parse_args(arguments)
    if not args.wall:
        os.environ["PJRT_NPROC"] = "1"
    process.set_up()
    methods = [method for name in args.methods for method in (list_methods(name) if name in GROUPS else [name])]
    rows = []
    for size in args.size or SIZES:
        print(f"{SIZES[size][0]}: ms of a round, plain rounds, seconds until the first round is done")
        try:
            for row in scan(methods, size, args.times, time.perf_counter if args.wall else time.process_time):
                rows.append(row)
                figures = f"{statistics.median(row['ms']):9.1f} {compute_ratio(row):7.2f} {row['start_s']:6.1f}"
                print(f"  {row['method']:42} {figures}", flush=True)
        except ConfigError as error:
            parser.error(str(error))
    if args.output:
        args.output.write_text(json.dumps(rows))


if __name__ == "__main__":
    main()

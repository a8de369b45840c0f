"""Check whether a change of the code changed a number: short runs of one checkout against those of another.

    python -m scripts.same_bits record bits --checkout ../before     # with the old code
    python -m scripts.same_bits compare bits                         # with the new code: exit 0 if all is equal

Every checkout needs its own `.venv` (`make .venv/.ready`). Both checkouts make the runs in virtual time, which are
compared: the final center bit by bit, the tables `commits`, `evals` and `events` value by value. Runs on real processes
have another order every time, so the recorded ones are replayed. Columns that only the new code has are listed, but do
not count as a difference.
"""

import argparse
import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

ROOT = Path(__file__).parents[1]
SMALL = ["model=mlp", "model.hidden=[16]", "batch_size=16", "epochs=1", "workers=5", "evaluate.points=3"]
SMALL += ["budget=per_worker"]  # so that checkouts with other defaults make the same runs
SIM = ["launcher=sim", "cluster=heterogeneous", "optimizer.window=3", *SMALL]
RAY = ["launcher=ray", "optimizer.window=3", *SMALL]
TABLES = ("commits", "evals", "events")
VIRTUAL, REAL, CASES = "virtual", "real", "cases.json"
CHUNK = 6  # cases per process: enough to share imports, few enough that compiled programs do not pile up

FORMER_DEFAULTS = dict.fromkeys(
    ("fedprox", "scaffold", "fednova", "fedopt", "fedbuff", "fedasync", "ca2fl"),
    ("local=adam", "clients.weighting=equal"),
)
#: variants of an optimizer, settings without `optimizer.`
VARIANTS = {
    "adag": ("form=norm", "form=squared", "placement=message", "placement=worker"),
    "aeasgd": ("atomic=false", "equilibrium=relative"),
    "agn": ("commit=gradient",),
    "async_diloco": ("dynamic=true", "period=3 spread=0.5"),
    "downpour": ("fetch=2", "warm_start=4", "server={name:adagrad,learning_rate:0.01,initial_accumulator_value:0.1}"),
    "eamsgd": ("synchronous=true",),
    "easgd": ("equilibrium=relative",),
    "fedasync": ("weighting=hinge", "proximal=0.1"),
    "fedopt": ("server.name=yogi",),
    "ringmaster": ("threshold=2",),
    "ssp": ("bound=1",),
    "zealous": ("explore=false",),
}
#: what a worker that starts over must restore, and wrappers whose order matters
RESTARTS = {
    "statistics": "optimizer=averaging model.norm=batch model.statistics=average schedule=cosine evaluate.average=ema",
    "clients": "optimizer=scaffold local=sgd workers=10 clients.share=0.5",
    "fragments": "optimizer=diloco fragments.count=2 launcher.on_worker_loss=continue",
    "refused": "optimizer=downpour local=momentum local.learning_rate=1e12 on_bad_commit=restart",
    "gossip": "optimizer=adpsgd",
}
#: workers that miss rounds, or are away for some seconds; `produce` writes both tables
TRACES = {
    "rounds.csv": "worker,start_round,end_round\n3,0,2\n1,1,3\n0,2,3\n1,4,5\n4,5,\n",
    "seconds.csv": "worker,start_s,end_s\n3,0,0.05\n1,0.04,0.12\n0,0.15,0.17\n",
}
CONTINUE = "launcher.on_worker_loss=continue"
IN_ROUNDS, IN_SECONDS = (f"cluster.failures.trace=../{name}" for name in TRACES)
#: by feature and name; each is simulated one by one, and vectorized where that is possible
FEATURES = {
    "absent": {
        "scaffold": f"optimizer=scaffold local=sgd {IN_ROUNDS}",
        "downpour": f"optimizer=downpour {IN_ROUNDS}",
        "sampled": f"optimizer=fedavg local=sgd workers=10 clients.share=0.5 {IN_ROUNDS}",
        "waiting": f"optimizer=diloco {IN_SECONDS}",
        "continuing": f"optimizer=diloco {IN_SECONDS} {CONTINUE}",
        "schedule": f"optimizer=averaging schedule=wsd {IN_ROUNDS}",
        "planned": f"optimizer=post_local optimizer.warmup=3 {IN_ROUNDS}",
        "ef21": f"optimizer=diloco compression=ef21 {IN_ROUNDS}",
    },
    "shared": {
        "asynchronous": "optimizer=downpour budget=shared schedule=cosine",
        "barrier": "optimizer=synchronous budget=shared schedule=cosine dataset.partition=dirichlet "
        "clients.weighting=equal",
        "absences": f"optimizer=averaging budget=shared schedule=cosine {IN_SECONDS} {CONTINUE}",
    },
    "quorum": {
        "plain": "optimizer=diloco quorum.size=3",
        "grace": "optimizer=diloco fragments.count=2 fragments.overlap=1 quorum.size=3 quorum.grace=0.005",
    },
    "fold": {
        "median": "optimizer=synchronous fold=median attack=sign_flip attack.attackers=[0]",
        "krum": "optimizer=diloco fold=krum",
    },
    "shards": {"downpour": "optimizer=downpour cluster=ethernet_1g launcher.servers=2"},
    "allreduce": {"diloco": "optimizer=diloco cluster=ethernet_1g launcher.exchange=allreduce"},
}
#: runs on real processes, by name
REAL_FEATURES = {
    "compressed": "optimizer=downpour compression=topk",
    "shared": "optimizer=synchronous budget=shared schedule=cosine",
    "quorum": "optimizer=diloco quorum.size=3",
    "fold": "optimizer=synchronous fold=median",
    "shards": "optimizer=downpour launcher.servers=2",
    "allreduce": "optimizer=diloco workers=2 launcher.exchange=allreduce",
}
COMPRESSED = ("bf16", "int8", "topk", "sign", "qsgd", "powersgd")
REPLAYED = ("adag", "ssp", "gem", "sandblaster", "rennala", "easgd", "backup")
WORKER = """
import json, sys, distopt
from distopt.errors import DistoptError
for case in json.load(sys.stdin):
    try:
        distopt.run([*case["overrides"], "name=" + case["name"]])
    except DistoptError as error:
        print(case["name"], "ended:", error, file=sys.stderr)
"""


class Case(NamedTuple):
    """A run with its name."""

    name: str
    overrides: list[str]


def cases(optimizers: Sequence[str]) -> Iterator[Case]:
    """Yield all runs that each checkout makes itself."""
    for name in optimizers:
        yield Case(f"single-{name}", [*SIM, f"optimizer={name}", "launcher.width=1"])
        yield Case(f"vectorized-{name}", [*SIM, f"optimizer={name}", "launcher.width=16", "workers=7"])
    for name, variants in VARIANTS.items():
        for i, words in enumerate(variants):
            settings = [f"optimizer.{setting}" for setting in words.split()]
            yield Case(f"variant-{name}-{i}", [*SIM, f"optimizer={name}", *settings])
    for name in COMPRESSED:
        yield Case(f"compressed-{name}", [*SIM, "optimizer=downpour", f"compression={name}", "launcher.width=1"])
    yield Case("compressed-vectorized", [*SIM, "optimizer=agn", "compression=int8", "launcher.width=16"])
    yield Case("compressed-elastic", [*SIM, "optimizer=aeasgd", "compression=bf16"])
    failing = ["cluster.failures.mean_time_s=0.1", "cluster.failures.downtime_s=0.05"]
    for name in ("adag", "averaging", "rennala", "ssp", "backup"):
        yield Case(f"failing-{name}", [*SIM, f"optimizer={name}", *failing, "launcher.width=1"])
    yield Case("failing-vectorized", [*SIM, "optimizer=adag", *failing, "launcher.width=16"])
    for name, overrides in RESTARTS.items():
        for width in (1, 16):
            yield Case(f"restart-{name}-{width}", [*SIM, *failing, *overrides.split(), f"launcher.width={width}"])
    for feature, overrides_by_name in FEATURES.items():
        for (name, overrides), width in product(overrides_by_name.items(), (1, 16)):
            yield Case(f"{feature}-{name}-{width}", [*SIM, *overrides.split(), f"launcher.width={width}"])
    yield Case("chained", [*SIM, "optimizer=adag", "epochs=80"])
    network = ["cluster=ethernet_1g", "cluster.network.shared=true", "cluster.server.seconds=0.004"]
    yield Case("network", [*SIM, *network, "optimizer=agn", "cluster.server.law=exponential"])
    yield Case("stragglers", [*SIM, "cluster=stragglers", "optimizer=backup", "optimizer.backups=2"])
    yield Case("dirichlet", [*SIM, "optimizer=fedbuff", "dataset.partition=dirichlet", "clients.weighting=equal"])
    yield Case("dropped", [*SIM, "optimizer=downpour", "local=sgd", "local.learning_rate=1e30", "on_bad_commit=drop"])
    yield Case("diverged", [*SIM, "optimizer=downpour", "local=sgd", "local.learning_rate=1e30"])
    yield Case("diagnostics", [*SIM, "optimizer=dynsgd", "diagnostics=[progress]"])
    yield Case("reset", [*SIM, "optimizer=adag", "local=momentum", "local.on_pull=reset"])
    yield Case("dropout", [*SIM, "optimizer=adag", "model.dropout=0.2"])
    yield Case("stop-accuracy", [*SIM, "optimizer=adag", "epochs=20", "stop.accuracy=0.5", "evaluate.every=5"])
    yield Case("stop-updates", [*SIM, "optimizer=rennala", "epochs=null", "stop.updates=17"])
    yield Case("stop-seconds", [*SIM, "optimizer=averaging", "epochs=null", "stop.seconds=0.5"])
    yield Case("cnn", ["launcher=sim", "optimizer=agn", "model=cnn", "epochs=0.2", "workers=2", "budget=per_worker"])
    plane = ["dataset=none", "epochs=null", "stop.updates=40", "launcher=sim", "local=sgd", "local.learning_rate=0.001"]
    yield Case("beale", [*plane, "model=beale", "optimizer=aeasgd", "workers=3"])
    yield Case("quadratic", [*plane, "model=quadratic", "optimizer=downpour", "workers=3"])


def pin_defaults(case: Case) -> Case:
    """Return a case with the defaults that its optimizer had up to 0.11, which its own overrides replace."""
    pins = [pin for word in case.overrides for pin in FORMER_DEFAULTS.get(word.removeprefix("optimizer="), ())]
    given = {word.partition("=")[0] for word in case.overrides}
    return case._replace(overrides=[*case.overrides, *(pin for pin in pins if pin.partition("=")[0] not in given)])


def real() -> Iterator[Case]:
    """Yield the runs on real processes, recorded once and then replayed."""
    for name in REPLAYED:
        yield Case(f"real-{name}", [*RAY, f"optimizer={name}"])
    for name, overrides in REAL_FEATURES.items():
        yield Case(f"real-{name}", [*RAY, *overrides.split()])


def resumed() -> Case:
    """Return the run that is killed in its middle and resumed."""
    return Case("resumed", [*SIM, "optimizer=adag", "epochs=30", "checkpoint.every=20", "launcher.width=1"])


def python(checkout: Path) -> str:
    """Return the interpreter of a checkout; end the program if there is none."""
    found = checkout / ".venv" / "bin" / "python"
    if not found.exists():
        sys.exit(f"{found} does not exist: run `make .venv/.ready` in {checkout}")
    return str(found)


def make(some: Sequence[Case], checkout: Path, output: Path) -> None:
    """Carry out some runs in one process of a checkout."""
    given = json.dumps([{"name": c.name, "overrides": [*c.overrides, f"output={output}"]} for c in some])
    subprocess.run([python(checkout), "-c", WORKER], cwd=output, input=given, text=True, stdout=subprocess.DEVNULL)


def make_resumed(checkout: Path, output: Path) -> None:
    """Kill a run once it has written a checkpoint, and resume it."""
    case, command = resumed(), [python(checkout), "-m", "distopt", "run"]
    arguments = [*command, *case.overrides, f"output={output}", f"name={case.name}"]
    process = subprocess.Popen(arguments, cwd=output, stdout=subprocess.DEVNULL)
    while process.poll() is None and not list((output / case.name / "checkpoints").glob("*.json")):
        time.sleep(0.05)
    process.kill()
    process.wait()
    subprocess.run([*command, f"resume={output / case.name}"], cwd=output, stdout=subprocess.DEVNULL)


def produce(some: Sequence[Case], checkout: Path, output: Path, only: str, processes: int) -> None:
    """Carry out the runs in virtual time that do not exist yet."""
    output.mkdir(parents=True, exist_ok=True)
    for name, table in TRACES.items():
        (output.parent / name).write_text(table)
    some = [case for case in some if not (output / case.name).exists()]
    with ThreadPoolExecutor(processes) as pool:
        tasks = [pool.submit(make, some[i : i + CHUNK], checkout, output) for i in range(0, len(some), CHUNK)]
        if re.search(only, resumed().name) and not (output / resumed().name).exists():
            tasks.append(pool.submit(make_resumed, checkout, output))
        for task in tasks:
            task.result()


def record(folder: Path, checkout: Path, only: str, processes: int) -> int:
    """Carry out and keep all runs of a checkout; return the exit code."""
    optimizers = sorted(path.stem for path in (checkout / "conf" / "optimizer").glob("*.yaml"))
    some = [pin_defaults(case) for case in cases(optimizers) if re.search(only, case.name)]
    produce(some, checkout, folder / VIRTUAL, only, processes)
    (folder / REAL).mkdir(exist_ok=True)
    on_ray = [case for case in real() if re.search(only, case.name) and not (folder / REAL / case.name).exists()]
    make(on_ray, checkout, folder / REAL)
    before = json.loads((folder / CASES).read_text()) if (folder / CASES).exists() else []
    every = {told["name"]: told for told in [*before, *(case._asdict() for case in some)]}
    (folder / CASES).write_text(json.dumps([*every.values()]))
    made = {path.parent.name for path in folder.glob("*/*/model.npz")}
    missing = [
        case.name for case in (*some, *real(), resumed()) if re.search(only, case.name) and case.name not in made
    ]
    print(f"{len(made)} runs recorded in {folder}" + (f"; no center: {', '.join(missing)}" if missing else ""))
    return 1 if missing else 0


def compare(folder: Path, checkout: Path, only: str, processes: int) -> int:
    """Repeat the recorded runs with another checkout and print differences; return the exit code."""
    some = [
        case
        for case in (Case(**told) for told in json.loads((folder / CASES).read_text()))
        if re.search(only, case.name)
    ]
    different = 0
    with tempfile.TemporaryDirectory() as scratch:
        again = Path(scratch) / VIRTUAL
        produce(some, checkout, again, only, processes)
        for case in (case for case in (*some, resumed()) if re.search(only, case.name)):
            problems, added = differences(folder / VIRTUAL / case.name, again / case.name)
            different += bool(problems)
            told = "; ".join(problems) or "same" + (f" (new: {', '.join(added)})" if added else "")
            print(f"{case.name}: {told}", flush=True)
        for old in sorted(path for path in (folder / REAL).iterdir() if path.is_dir() and re.search(only, path.name)):
            copy = shutil.copytree(old, Path(scratch) / REAL / old.name)
            command = [python(checkout), "-m", "distopt", "replay", str(copy)]
            ended = subprocess.run(command, cwd=scratch, capture_output=True, text=True)
            different += ended.returncode != 0
            print(f"{old.name}: {(ended.stdout + ended.stderr).strip().splitlines()[-1]}", flush=True)
    print(f"{different} runs differ" if different else "all runs are the same, every bit")
    return 1 if different else 0


def differences(old: Path, new: Path) -> tuple[list[str], list[str]]:
    """Return the differences between the results of two runs, and the columns that only the second one has."""
    if not (new / "model.npz").is_file():
        return ["no center"], []
    problems, added = [], []
    with np.load(old / "model.npz") as a, np.load(new / "model.npz") as b:
        if set(a.files) != set(b.files) or any(a[name].tobytes() != b[name].tobytes() for name in a.files):
            problems.append("the center")
    for table in TABLES:
        paths = [run / f"{table}.parquet" for run in (old, new)]
        if not any(path.is_file() for path in paths):
            continue
        if not all(path.is_file() for path in paths):
            problems.append(f"only one has {table}")
            continue
        before, after = map(pd.read_parquet, paths)
        added += sorted(set(map(str, after)) - set(map(str, before)))
        problems += [
            f"{table}.{name}" for name in map(str, before) if name not in after or not _equal(before, after, name)
        ]
    status = [_read(run / "run.json").get("status") for run in (old, new)]
    if status[0] != status[1]:
        problems.append(f"status {status[0]}, now {status[1]}")
    return problems, added


def _equal(before: pd.DataFrame, after: pd.DataFrame, name: str) -> bool:
    return len(before) == len(after) and before[name].equals(after[name])


def _read(path: Path) -> Mapping[str, Any]:
    content: Mapping[str, Any] = json.loads(path.read_text())
    return content


def main() -> int:
    """Run the command."""
    made = argparse.ArgumentParser(prog="python -m scripts.same_bits", description=__doc__)
    made.add_argument("what", choices=["record", "compare"])
    made.add_argument("folder", type=Path, help="where the recorded runs are")
    made.add_argument("--checkout", type=Path, default=ROOT, help="whose code is run")
    made.add_argument("--only", default="", help="only runs whose name matches this regular expression")
    made.add_argument("--processes", type=int, default=2, help="runs at the same time")
    given = made.parse_args()
    act = {"record": record, "compare": compare}[given.what]
    return act(given.folder.absolute(), given.checkout.absolute(), given.only, given.processes)


if __name__ == "__main__":
    sys.exit(main())

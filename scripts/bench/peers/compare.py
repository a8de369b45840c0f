"""Runs each row as a whole command on both sides, in turns; the peers' Python is `$DISTOPT_PEERS`."""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from scripts.bench.peers import work as shared
from scripts.bench.peers.work import ROWS, Result, Work
from scripts.bench.tools import Measure, in_turns

ROOT = Path(__file__).parents[3]
PYTHON = Path(os.environ.get("DISTOPT_PEERS", ROOT / "build" / "peers" / "bin" / "python")).absolute()
APART = 0.3  # nats by which the two sides' validation losses may differ
OFFLINE = {
    "FLWR_DISABLE_UPDATE_CHECK": "1",
    "FLWR_TELEMETRY_ENABLED": "0",
    "GLOO_SOCKET_IFNAME": "lo",
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # loopback only
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_USAGE_STATS_REPORT_URL": "",
}
Timed = tuple[float, Result]  # with the seconds of the whole command


def beside(name: str, data: Path) -> Iterator[Measure]:
    """Measure the steps per second and the whole command of a row, with distopt's compiled programs cached."""
    if not PYTHON.exists():
        print(f"peers: skipped, as there is no {PYTHON}; run `make build/peers/.ready`", file=sys.stderr)
        return
    work = ROWS[name]
    with tempfile.TemporaryDirectory() as made:  # a short name, for Ray's sockets
        folder = Path(made)
        shared.write_data(folder)
        (folder / "ray_bootstrap_config.yaml").write_text("{}")  # else the peers' Ray queries cloud metadata services
        _timed(work, [sys.executable, "-m", "distopt", "run", *overrides(work), "stop.updates=2"], folder)
        sides = [partial(_theirs, name, peer, folder) for peer in work.peers]
        ours, *others = in_turns(partial(_ours, work, folder), *sides)
    for peer, theirs in zip(work.peers, others, strict=True):
        yield from measures(work, ours, peer, theirs)


def measures(work: Work, ours: Sequence[Timed], peer: str, theirs: Sequence[Timed]) -> Iterator[Measure]:
    """Return the rates and the durations of two sides, which must have learnt alike."""
    for (_, one), (_, other) in zip(ours, theirs, strict=True):
        if one.parameters != other.parameters or not abs(one.loss - other.loss) <= APART:
            raise SystemExit(f"{work.title}: distopt and {peer} did not do the same work: {one} and {other}")
    rates = [[result.steps_per_s for _, result in side] for side in (ours, theirs)]
    yield Measure(work.title, "steps/s", rates[0], peer, rates[1])
    yield Measure("the whole command", "s", [seconds for seconds, _ in ours], peer, [seconds for seconds, _ in theirs])


def overrides(work: Work) -> list[str]:
    """Return the settings of `distopt run` for a row."""
    words = [f"model={work.model}", f"optimizer={work.optimizer}", f"optimizer.window={work.window}"]
    words += [f"workers={work.workers}", "epochs=null", f"steps={work.steps}", f"batch_size={shared.BATCH}"]
    words += ["budget=per_worker", "evaluate.points=1", f"evaluate.samples={shared.VALIDATION}"]
    if work.model == "gpt":
        share = shared.VALIDATION / (shared.TRAIN + shared.VALIDATION)
        words += ["dataset=text", "dataset.file=gpt.txt", f"dataset.validation_fraction={share}"]
    else:
        words += ["dataset=npz", f"dataset.file={work.model}.npz"]
        words += [f"dataset.validation_{part}=validation_{part}" for part in "xy"]
    if work.federated:
        return [*words, "launcher=sim", "local=sgd", f"local.learning_rate={shared.SGD_RATE}"]
    return [*words, "launcher.workers_per_actor=1", "local=adam", f"local.learning_rate={shared.ADAM_RATE}"]


def _ours(work: Work, folder: Path) -> Timed:
    import distopt

    output = tempfile.mkdtemp(dir=folder)
    seconds = _timed(
        work, [sys.executable, "-m", "distopt", "run", *overrides(work), f"output={output}", "name=run"], folder
    )
    run = distopt.load(Path(output, "run"))
    if work.federated:  # its rows have simulated times
        rate = run.commits["steps"].sum() / run.info["train_s"]
    else:
        rate = shared.steady_rate(work, run.commits.groupby("update")["time_s"].max().tolist())
    return seconds, Result(float(rate), run.info["parameters"], run.summary["validation_loss_final"])


def _theirs(name: str, peer: str, folder: Path) -> Timed:
    (folder / shared.REPORT).unlink(missing_ok=True)
    module = f"scripts.bench.peers.{shared.SIMULATORS.get(peer, 'pytorch')}"
    seconds = _timed(ROWS[name], [str(PYTHON), "-m", module, name], folder, OMP_NUM_THREADS="1")
    return seconds, Result(*json.loads((folder / shared.REPORT).read_text()))


def _timed(work: Work, command: list[str], folder: Path, **variables: str) -> float:
    """Return the seconds of a command whose home, cache and working directory are a folder."""
    print(*command[1:], file=sys.stderr, flush=True)
    own = {
        "HOME": str(folder),
        "XDG_CACHE_HOME": str(folder / "cache"),
        "PYTHONPATH": str(ROOT),
        "JAX_PLATFORMS": "cpu",
    }
    unset = ("RAY_ADDRESS", "JAX_COMPILATION_CACHE_DIR", "PYTHONDONTWRITEBYTECODE")
    inherited = {name: value for name, value in os.environ.items() if name not in unset}
    if work.one_core:
        command = ["taskset", "-c", str(min(os.sched_getaffinity(0))), *command]
    began = time.perf_counter()
    done = subprocess.run(
        command, cwd=folder, env=inherited | OFFLINE | own | variables, capture_output=True, text=True
    )
    if done.returncode:
        raise SystemExit(f"{' '.join(command)}\n{done.stderr}")
    return time.perf_counter() - began

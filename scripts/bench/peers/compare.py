"""Runs each row as a whole command on both sides, in turns; the peers' Python is `$DISTOPT_PEERS`."""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from scripts.bench.peers import work as shared
from scripts.bench.peers.work import ROWS, Result, Work
from scripts.bench.tools import TIMES, Line

ROOT = Path(__file__).parents[3]
PYTHON = Path(os.environ.get("DISTOPT_PEERS", ROOT / "build" / "peers" / "bin" / "python")).absolute()
WAITING = 0.7  # goal for the peer's whole command over ours
APART = 0.3  # nats by which the two sides' validation losses may differ
OFFLINE = {
    "FLWR_DISABLE_UPDATE_CHECK": "1",
    "FLWR_TELEMETRY_ENABLED": "0",
    "GLOO_SOCKET_IFNAME": "lo",
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # loopback only
    "RAY_USAGE_STATS_ENABLED": "0",
}


def peers(data: Path, rows: Sequence[str] = tuple(ROWS), times: int = TIMES) -> Iterator[Line]:
    """Measure steps per second and the whole command over a peer's, with compiled programs cached."""
    if not PYTHON.exists() or subprocess.run([PYTHON, "-c", "import flwr, torch"], capture_output=True).returncode:
        print(f"peers: skipped, as {PYTHON} lacks them; run `make build/peers/.ready`", file=sys.stderr)
        return
    with tempfile.TemporaryDirectory() as made:  # a short name, for Ray's sockets
        folder = Path(made)
        shared.write_data(folder)
        (folder / "ray_bootstrap_config.yaml").write_text("{}")  # else the peers' Ray queries cloud metadata services
        for name in rows:
            _timed([sys.executable, "-m", "distopt", "run", *overrides(ROWS[name]), "stop.updates=2"], folder)
            yield from lines(ROWS[name], [(_ours(name, folder), _theirs(name, folder)) for _ in range(times)])


def lines(work: Work, pairs: Sequence[tuple[tuple[float, Result], tuple[float, Result]]]) -> Iterator[Line]:
    """Return a row's two median ratios from seconds and results, ours first; both sides must have learnt alike."""
    for (_, ours), (_, theirs) in pairs:
        if ours.parameters != theirs.parameters or not abs(ours.loss - theirs.loss) <= APART:
            raise SystemExit(f"{work.title}: the two sides did not do the same work: {ours} and {theirs}")
    rates = [(ours.steps_per_s, theirs.steps_per_s) for (_, ours), (_, theirs) in pairs]
    seconds = [(ours, theirs) for (ours, _), (theirs, _) in pairs]
    for what, values, power, goal, unit in (
        ("steps/s", rates, 1, work.goal, "steps/s"),
        ("whole command", seconds, -1, WAITING, "s"),
    ):
        ratios = sorted((ours / theirs) ** power for ours, theirs in values)
        medians = " against ".join(f"{statistics.median(side):,.1f}" for side in zip(*values, strict=True))
        detail = f"{medians} {unit}; ratios {ratios[0]:.2f} to {ratios[-1]:.2f}"
        yield Line(
            f"{work.title}, beside {work.peer}: {what}", statistics.median(ratios), "ratio", f">= {goal:g}", detail
        )


def overrides(work: Work) -> list[str]:
    """Return the settings of `distopt run` for a row."""
    words = [f"model={work.model}", f"optimizer={work.optimizer}", f"optimizer.window={work.window}"]
    words += [f"workers={work.workers}", "epochs=null", f"steps={work.steps}", f"batch_size={shared.BATCH}"]
    words += ["evaluate.points=1", f"evaluate.samples={shared.VALIDATION}"]
    if work.model == "gpt":
        share = shared.VALIDATION / (shared.TRAIN + shared.VALIDATION)
        words += ["dataset=text", "dataset.file=gpt.txt", f"dataset.validation_fraction={share}"]
    else:
        words += ["dataset=npz", f"dataset.file={work.model}.npz"]
        words += [f"dataset.validation_{part}=validation_{part}" for part in "xy"]
    if work.federated:
        return [*words, "launcher=sim", "local=sgd", f"local.learning_rate={shared.SGD_RATE}"]
    return [*words, "launcher.workers_per_actor=1", "local=adam", f"local.learning_rate={shared.ADAM_RATE}"]


def _ours(name: str, folder: Path) -> tuple[float, Result]:
    import distopt

    work, output = ROWS[name], tempfile.mkdtemp(dir=folder)
    seconds = _timed([sys.executable, "-m", "distopt", "run", *overrides(work), f"output={output}", "name=run"], folder)
    run = distopt.load(Path(output, "run"))
    if work.federated:  # its rows have simulated times
        rate = run.commits["steps"].sum() / run.info["train_s"]
    else:
        rate = shared.steady_rate(work, run.commits.groupby("update")["time_s"].max().tolist())
    return seconds, Result(float(rate), run.info["parameters"], run.summary["validation_loss_final"])


def _theirs(name: str, folder: Path) -> tuple[float, Result]:
    (folder / shared.REPORT).unlink(missing_ok=True)
    module = f"scripts.bench.peers.{'flower' if ROWS[name].federated else 'pytorch'}"
    seconds = _timed([str(PYTHON), "-m", module, name], folder, OMP_NUM_THREADS="1")
    return seconds, Result(*json.loads((folder / shared.REPORT).read_text()))


def _timed(command: list[str], folder: Path, **variables: str) -> float:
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
    began = time.perf_counter()
    done = subprocess.run(
        command, cwd=folder, env=inherited | OFFLINE | own | variables, capture_output=True, text=True
    )
    if done.returncode:
        raise SystemExit(f"{' '.join(command)}\n{done.stderr}")
    return time.perf_counter() - began

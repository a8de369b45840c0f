"""How long whole commands take, with compiled programs cached."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from unittest.mock import patch

from scripts.bench import nodes
from scripts.bench.tools import Measure, compared, repeated
from scripts.tools import folders, network

RATES = ",".join(f"{0.001 * 1.2**i:.6f}" for i in range(20))
BUDGET = "epochs=40 budget=per_worker"  # of the published measurements
FIRST_SWEEP = "run -m launcher=sim optimizer=adag,agn,aeasgd,downpour,dynsgd,synchronous workers=4,8,16"
FIRST_SWEEP += f" {BUDGET}"
SPOT_RUN = "run launcher=sim model=logistic workers=32 optimizer=diloco optimizer.window=5 epochs=null stop.updates=274"
COMMANDS = {  # with a description where the command is too long to show
    "predict": (f"predict optimizer=adag workers=16 {BUDGET}", None),
    "sim": (f"run optimizer=adag workers=16 launcher=sim {BUDGET}", None),
    "sweep": (
        f"run -m launcher=sim epochs=5 budget=per_worker workers=8 local.learning_rate={RATES} seed=range(10)",
        "a sweep of 200 simulated runs: 8 workers, 5 epochs of the digits",
    ),
    "tune": (
        "tune experiment=study/words workers=8 epochs=null cluster=ethernet_10g stop.seconds=5 metric=suboptimality "
        "target=0.02 optimizer=downpour",
        "tuning Downpour with 8 simulated workers on `experiment=study/words`",
    ),
}


def command(name: str, data: Path) -> Iterator[Measure]:
    """Measure a command, after one call that compiles."""
    words, description = COMMANDS[name]
    seconds = partial(_seconds, data.parent, *words.split())
    seconds()
    yield repeated(description or f"`distopt {words}`", "s", seconds)


def measure_first_sweep(data: Path) -> Iterator[Measure]:
    """Measure a first sweep in simulation with nothing cached, beside the engine that compiles least."""
    default = _time_cold_start(data.parent, FIRST_SWEEP)
    one_by_one = _time_cold_start(data.parent, FIRST_SWEEP, "launcher.width=1")
    yield Measure("processor time of a first sweep of 18 runs", "s", [default], "`launcher.width=1`", [one_by_one])


def measure_round_sizes(data: Path) -> Iterator[Measure]:
    """Measure a first run on spot instances, whose 274 rounds have 22 sizes, beside that run without a trace."""
    rows = [f"{31 - index},{0.3 * (index + 1):.1f},{14 - 0.3 * index:.1f}\n" for index in range(21)]
    trace = data.parent / "spot.csv"
    trace.write_text("worker,start_s,end_s\n" + "".join(rows))
    failures = f"cluster.failures.trace={trace}", "launcher.on_worker_loss=continue"
    start = partial(_time_cold_start, data.parent, SPOT_RUN)
    subject = "processor time of a first run whose rounds have 22 sizes"
    yield compared(subject, "s", partial(start, *failures), "no trace", start)


def measure_own_loss(data: Path) -> Iterator[Measure]:
    """Measure a first, short run of tiny models with a loss of their own, beside the packaged loss."""
    file = Path(__file__).with_name("own_loss_models.py")
    for framework, model in (("Flax", "Transformer"), ("Equinox", "build_mlp")):
        start = partial(
            _time_cold_start, data.parent, "run launcher=sim steps=20 budget=per_worker", f"model={file}:{model}"
        )
        own_loss = partial(start, f"model.loss={file}:compute_{framework.lower()}_loss")
        subject = f"processor time of a first run with an own loss in {framework}"
        yield compared(subject, "s", own_loss, "packaged loss", start)


def _time_cold_start(folder: Path, command: str, *overrides: str) -> float:
    """Return the processor seconds of a command that finds no compiled program in its cache."""
    before = os.times()
    with patch.dict(os.environ, XDG_CACHE_HOME=tempfile.mkdtemp(dir=folder)):
        os.environ.pop("JAX_COMPILATION_CACHE_DIR", None)  # which an earlier run in this process may have set
        _seconds(folder, *command.split(), *overrides)
    after = os.times()
    return after.children_user + after.children_system - before.children_user - before.children_system


def many_folders(data: Path) -> Iterator[Measure]:
    """Measure the commands that read a large sweep."""
    folder = folders.sweep(data.parent / "runs", workers=[2**i for i in range(10)], windows=range(1, 21))
    runs = len([*folder.rglob("run.json")])
    for name in ("compare", "report"):
        yield repeated(f"`distopt {name}` on {runs:,} runs", "s", partial(_seconds, data.parent, name, str(folder)))


def two_nodes(data: Path) -> Iterator[Measure]:
    """Measure a tuning on two network namespaces and on one, where these can be made."""
    if why := network.unavailable():
        print(f"no tuning on two nodes: {why}", file=sys.stderr)
        return
    nodes.seconds(1, *nodes.BRIEF)  # compiles
    yield Measure(
        "a tuning on two Ray nodes with one core each", "s", [nodes.seconds(2)], "one node", [nodes.seconds(1)]
    )


def _seconds(folder: Path, *words: str) -> float:
    """Return the seconds of a command in a new working directory, where it finds no finished runs."""
    began, fresh = time.perf_counter(), tempfile.mkdtemp(dir=folder)
    done = subprocess.run([sys.executable, "-m", "distopt", *words], cwd=fresh, capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(f"distopt {' '.join(words)}\n{done.stderr}")
    return time.perf_counter() - began

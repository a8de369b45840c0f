"""Rehearses `experiment=pretrain` on CPUs, with its real model and a corpus of its real size; Linux only.

`python -m scripts.bench.pretraining` trains each optimizer for a few short steps on Ray, interrupts and resumes it, and
then compares and exports the runs. It needs 15 GB of memory and 25 GB of disk. The exit status is 1 if a process has
exceeded what `distopt predict --memory` says.
"""

import argparse
import json
import os
import re
import resource
import signal
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import numpy as np
import psutil

import distopt
from distopt.errors import ResultsError
from scripts.tools import processes

SHARDS, OPEN_FILES = 1028, 1024
SHORT = (
    "experiment=pretrain workers=2 dataset.context=128 batch_size=1 micro_batch_size=null steps=5 evaluate.points=1 "
    "evaluate.samples=1 launcher.timeout=600 budget=per_worker"
)
OPTIMIZERS = {"synchronous": "optimizer=synchronous", "diloco": "optimizer=diloco optimizer.window=1"}
HOSTS = {"WorkerHost": "worker", "CoordinatorHost": "server", "ServerHost": "server", "EvaluatorHost": "evaluator"}


class Monitor:
    """Follows the memory and the processor time of a command's processes."""

    def __init__(self, command: processes.Launched, peaks: dict[str, int]) -> None:
        self._command, self._peaks = command, peaks
        self._started = time.monotonic()
        self._processor_s: dict[int, float] = {}

    def watch(self, is_done: Callable[[], bool] = lambda: False) -> str:
        """Sample until a condition holds or the command ends, and return the times since its start."""
        while self._command.process.poll() is None and not is_done():
            with suppress(psutil.Error):
                self._sample([psutil.Process(self._command.process.pid), *self._command.processes()])
            time.sleep(1)
        return f"{time.monotonic() - self._started:.0f} s, {sum(self._processor_s.values()):.0f} processor seconds"

    def _sample(self, family: Sequence[psutil.Process]) -> None:
        private, shared = 0, 0
        for process in family:
            with suppress(psutil.Error, OSError, KeyError):  # it has ended
                status = Path(f"/proc/{process.pid}/status").read_text()
                sizes = {name: 1024 * int(size) for name, size in re.findall(r"(\w+):\s+(\d+) kB", status)}
                private += sizes["RssAnon"]
                shared = max(shared, sizes["RssFile"] + sizes["RssShmem"])
                self._processor_s[process.pid] = sum(process.cpu_times()[:2])
                title = "".join(process.cmdline()).partition(".")[0].strip().removeprefix("ray::")
                if role := "driver" if process is family[0] else HOSTS.get(title):
                    self._peaks[role] = max(self._peaks[role], sizes["VmHWM"])
        self._peaks["node"] = max(self._peaks["node"], private + shared)


def write_shard(path: Path, count: int) -> None:
    """Write a sparse file in llm.c's format, whose tokens are zeros after some random ones."""
    header = np.zeros(256, "<i4")
    header[:3] = 20240520, 1, count
    path.parent.mkdir(exist_ok=True)
    with path.open("wb") as file:
        file.write(header.tobytes() + np.random.default_rng(0).integers(50257, size=64, dtype="<u2").tobytes())
        file.truncate(header.nbytes + 2 * count)


def call(folder: Path, *arguments: str) -> str:
    """Run a command, print its processor time, and return its output."""
    before = sum(os.times()[2:4])
    done = processes.distopt(*arguments, cwd=folder)
    if done.returncode:
        raise SystemExit(done.stderr)
    print(f"{arguments[0]}: {sum(os.times()[2:4]) - before:.0f} processor seconds", flush=True)
    return done.stdout


def has_trained(run: Path) -> bool:
    """Return whether a running run has recorded a commit."""
    try:
        return (run / "commits.arrow").stat().st_size > 0 and len(distopt.load(run).commits) > 0
    except OSError, ResultsError:
        return False


def rehearse(folder: Path, name: str, overrides: Sequence[str]) -> bool:
    """Train, interrupt and resume a run, and print its figures; return whether it stayed within its prediction."""
    prediction = json.loads(call(folder, "predict", "--memory", "--format=json", *overrides))
    run = folder / "results" / name
    peaks: dict[str, int] = defaultdict(int)
    with processes.Launched("run", *overrides, f"name={name}", cwd=folder) as first:
        monitor = Monitor(first, peaks)
        print(f"{name}: first step after {monitor.watch(lambda: has_trained(run))}", flush=True)
        if first.process.poll() is None:
            first.interrupt()
        monitor.watch()
        print(first.output, file=sys.stderr)
    sizes = [file.stat().st_size for file in run.glob("checkpoints/*.npz")]
    if not sizes or distopt.load(run).finished:
        raise SystemExit(f"{name}: was not interrupted with a checkpoint")
    print(f"{name}: checkpoint of {max(sizes) / 1e9:.2f} GB", flush=True)

    resumed_peaks: dict[str, int] = defaultdict(int)
    with processes.Launched("run", f"resume={run}", cwd=folder) as second:
        Monitor(second, resumed_peaks).watch()
        print(second.output, file=sys.stderr)
    if not (distopt.load(run).finished and distopt.load(run).info["resumed"][-1]["update"]):
        raise SystemExit(f"{name}: did not finish from its checkpoint")

    limits = {role: prediction[f"memory_{role}"] for role in peaks}
    for role, limit in limits.items():
        measured = f"{peaks[role] / 1e9:.2f} GB, resumed {resumed_peaks[role] / 1e9:.2f} GB"
        print(f"{name}: {role} {measured}, predicted {limit / 1e9:.2f} GB", flush=True)
    return all(max(peaks[role], resumed_peaks[role]) <= limit for role, limit in limits.items())


def main() -> int:
    """Rehearse in a temporary folder."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("overrides", nargs="*", help="of every run, such as model.width=192")
    parser.add_argument("--tokens", type=int, default=10**10, help="of the corpus")
    parser.add_argument("--only", choices=OPTIMIZERS)
    args = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))  # Ray would raise a soft limit
    signal.signal(signal.SIGINT, signal.default_int_handler)  # the runs of a background job would ignore it
    names = [args.only] if args.only else [*OPTIMIZERS]
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        write_shard(folder / "data" / "web_val_000000.bin", 257)
        for number in range(SHARDS):
            write_shard(folder / "data" / f"web_train_{number:06}.bin", -(-args.tokens // SHARDS))
        fits = [rehearse(folder, name, [*SHORT.split(), *OPTIMIZERS[name].split(), *args.overrides]) for name in names]
        print(call(folder, "compare", "results", "--metric", "loss"))
        for name in names:
            print(call(folder, "export", f"results/{name}", "--gpt2"))
    return 0 if all(fits) else 1


if __name__ == "__main__":
    sys.exit(main())

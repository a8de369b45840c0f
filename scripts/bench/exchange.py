"""What an exchange costs real workers: the median time from sending a commit to having its reply."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pandas as pd

from distopt.runs import results
from scripts.bench import tools
from scripts.bench.peers.compare import OFFLINE, ROOT
from scripts.bench.tools import LIMITED, Measure, run
from scripts.tools.network import Network, unavailable
from scripts.tools.processes import Launched

OFTEN = ["batch_size=1", "optimizer.window=1", "local=sgd", "local.learning_rate=0.0001", "stop.updates=50", *LIMITED]
ALONE, LARGE = ["optimizer=downpour", "workers=1"], "model.hidden=[1000,2000,1000]"
DEEP = f"model.hidden=[{','.join(['254'] * 63)}]"  # as many bytes as LARGE
SETTLED = 10  # commits until all memory has been touched
BYTES_PER_S = 125e6  # 1 Gbit/s


def on_one_node(data: Path) -> Iterator[Measure]:
    """Measure a small and a large model with a parameter server."""
    for model in ("model.hidden=[64]", LARGE):
        commits = run(model, *OFTEN, *ALONE, data=data).commits
        yield Measure(f"an exchange of {_size(commits)} with a server on the same node", "ms", _milliseconds(commits))


def measure_staleness(data: Path) -> Iterator[Measure]:
    """Measure the largest staleness of a short default run beside that of its simulation, and its throughput."""
    for workers in (16, 64):
        overrides = "optimizer=adag", f"workers={workers}", f"epochs={40 * workers // 16}"
        summaries = [run(*overrides, data=data).summary for _ in range(tools.TIMES)]
        simulated = run(*overrides, "launcher=sim", data=data).summary["staleness_max"] / workers
        largest = [summary["staleness_max"] / workers for summary in summaries]
        yield Measure(f"largest staleness of ADAG, {workers} workers", "× workers", largest, "simulated", [simulated])
        yield Measure(f"ADAG, {workers} workers", "updates/s", [each["updates"] / each["time_s"] for each in summaries])


def all_reduce(data: Path) -> Iterator[Measure]:
    """Measure equally many bytes in few and in many arrays, between two workers, beside the same work in PyTorch."""
    for model in (LARGE, DEEP):
        result = run(model, *OFTEN, "optimizer=averaging", "workers=2", "launcher.exchange=allreduce", data=data)
        sizes = [array.size for array in result.params.values()]
        what = f"an exchange of {4 * sum(sizes) / 1e6:.2g} MB in {len(sizes)} arrays by all-reduce, on one node"
        yield Measure(what, "ms", _milliseconds(result.commits), "the same in PyTorch", [_time_gloo(sizes)])


def _time_gloo(sizes: list[int]) -> float:
    command = [sys.executable, "-m", "scripts.bench.peers.gloo", *map(str, sizes)]
    return float(subprocess.check_output(command, cwd=ROOT, env=os.environ | OFFLINE, text=True).split()[-1])


def between_nodes(data: Path) -> Iterator[Measure]:
    """Measure the large model between two network namespaces with a limited rate, where these can be made."""
    if why := unavailable():
        print(f"no exchange over a network: {why}", file=sys.stderr)
        return
    with Network(0, 1, rate=BYTES_PER_S) as hosts:
        words = (LARGE, *OFTEN, *ALONE, f"launcher.address={hosts.address}", f"output={data.parent}", "name=run")
        with Launched("run", *words, cwd=data.parent, before=hosts.on(1), **hosts.environment) as launched:
            assert launched.end() == 0, launched.output
    commits = results.load(data.parent / "run").commits
    transfer = 1e3 * float((commits["bytes_up"] + commits["bytes_down"]).iloc[0]) / BYTES_PER_S
    what = f"an exchange of {_size(commits)} with a server at 1 Gbit/s"
    yield Measure(what, "ms", _milliseconds(commits), "its bytes at that rate", [transfer])


def _milliseconds(commits: pd.DataFrame) -> list[float]:
    return [1e3 * float(commits["exchange_s"].iloc[SETTLED:].median())]


def _size(commits: pd.DataFrame) -> str:
    return f"{commits['bytes_up'].iloc[0] / 1e6:.2g} MB"

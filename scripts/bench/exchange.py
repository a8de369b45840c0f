"""What an exchange costs real workers: the median time from sending a commit to having its reply."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pandas as pd

from distopt.runs import results
from scripts.bench.tools import LIMITED, Measure, run
from scripts.tools.network import Network, unavailable
from scripts.tools.processes import Launched

OFTEN = ["batch_size=1", "optimizer.window=1", "local=sgd", "local.learning_rate=0.0001", "stop.updates=50", *LIMITED]
ALONE, LARGE = ["optimizer=downpour", "workers=1"], "model.hidden=[1000,2000,1000]"
SETTLED = 10  # commits until all memory has been touched
BYTES_PER_S = 125e6  # 1 Gbit/s


def on_one_node(data: Path) -> Iterator[Measure]:
    """Measure a small and a large model with a parameter server, and the large one with all-reduce."""
    for model in ("model.hidden=[64]", LARGE):
        commits = run(model, *OFTEN, *ALONE, data=data).commits
        yield Measure(f"an exchange of {_size(commits)} with a server on the same node", "ms", _milliseconds(commits))
    pair = [LARGE, *OFTEN, "optimizer=averaging", "workers=2"]
    summed, served = (run(*pair, f"launcher.exchange={way}", data=data).commits for way in ("allreduce", "server"))
    what = f"an all-reduce of {_size(served)} between two workers on one node"
    yield Measure(what, "ms", _milliseconds(summed), "a parameter server", _milliseconds(served))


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

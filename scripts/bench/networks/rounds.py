"""The time of a round on the test hosts, beside `distopt predict` for the same links and the measured step time."""

import json
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from scripts.bench.networks.hosts import HOSTS, SLOW, WIDE_AREA, Links, start_hosts
from scripts.bench.peers.compare import ROOT
from scripts.bench.tools import Measure
from scripts.tools.network import LIMIT_S, Network, unavailable
from scripts.tools.observation import Span, observe_run
from scripts.tools.processes import distopt

PROBLEM = f"workers={HOSTS} model.hidden=[256,256] batch_size=8 optimizer.window=4 evaluate.every=1 evaluate.samples=8"
INT8 = "optimizer=diloco compression=both compression@compression.commits=int8"
RING = "cluster.network.collective=ring"
COLOCATED = "cluster.server.colocated=true"
SLEEPING = f"local={Path(__file__).with_name('sleeping_adam.py')}:sleeping_adam"
SERVER = "cluster.network.collective=server cluster.network.shared=true"
ONE_PORT = f"{SERVER} workers={HOSTS - 1}"  # one worker is on the server's host, and needs no link
SETTLING_ROUNDS = 2  # after the links have changed
TIMED_ROUNDS = 8


class Configuration(NamedTuple):
    """A row of the table."""

    title: str
    overrides: str
    simulated: str = ""  # further overrides, for the prediction
    collective: str | None = None  # that bare gloo makes beside it


CONFIGURATIONS = (
    Configuration("synchronous SGD, one server", "optimizer=synchronous", ONE_PORT),
    Configuration("ADAG, four shards", f"optimizer=adag {COLOCATED}"),
    Configuration("DiLoCo with int8, four shards", f"{INT8} {COLOCATED}"),
    Configuration("DiLoCo with int8, one server, no checkpoint due", f"{INT8} checkpoint.seconds=600", ONE_PORT),
    Configuration("SGP", "optimizer=sgp"),
    Configuration("SGP with overlap, steps of 0.1 s", f"optimizer=sgp optimizer.overlap=1 {SLEEPING}"),
    Configuration("DiLoCo, all-reduce", f"optimizer=diloco {RING}", collective="all-reduce"),
    Configuration("DiLoCo with int8, all-gather", f"optimizer=diloco compression=int8 {RING}", collective="all-gather"),
)
WITH_DEFAULT_TCP = CONFIGURATIONS[::2]  # one for each exchange mode


def measure_rounds(data: Path, *, tunes_tcp: bool) -> Iterator[Measure]:
    """Measure the configurations. Default TCP settings are tried on the links with latency, where slow start costs."""
    if why := unavailable():
        print(f"no runs over a network: {why}", file=sys.stderr)
        return
    all_links = (SLOW, WIDE_AREA) if tunes_tcp else (WIDE_AREA,)
    with start_hosts(tunes_tcp=tunes_tcp) as network:
        for configuration in CONFIGURATIONS if tunes_tcp else WITH_DEFAULT_TCP:
            folder = Path(tempfile.mkdtemp(dir=data.parent))
            for links, span in _observe_spans(network, configuration, all_links, folder).items():
                what = f"a round of {configuration.title}; {links.describe()}" + ("" if tunes_tcp else ", default TCP")
                predicted_s = _predict_round(configuration, links, span, folder)
                print(f"{what}: {span.round_s:.3f} s, predicted {predicted_s:.3f} s", file=sys.stderr, flush=True)
                yield Measure(what, "s", [span.round_s], "predicted", [predicted_s])
                if configuration.collective and links.latency_s:
                    bare_s = _time_gloo(network, configuration.collective, links, span, folder)
                    yield Measure(what, "s", [span.round_s], "PyTorch's bare gloo", [bare_s])


def _observe_spans(
    network: Network, configuration: Configuration, all_links: tuple[Links, ...], folder: Path
) -> dict[Links, Span]:
    """Make one run, during which the links change."""
    spans = {}
    network.set_links(latency_s=all_links[0].latency_s)  # congestion control remembers a connection's first round trips
    with observe_run(network, f"{PROBLEM} {configuration.overrides}".split(), folder) as run:
        for links in all_links:
            network.set_links(*links)
            run.wait_for_rounds(SETTLING_ROUNDS)
            spans[links] = run.observe_rounds(TIMED_ROUNDS)
    return spans


def _predict_round(configuration: Configuration, links: Links, span: Span, folder: Path) -> float:
    step_s = (span.commits["compute_s"] / span.commits["steps"]).median()
    overrides = f"{PROBLEM} {configuration.overrides} {configuration.simulated} steps=400 budget=per_worker".split()
    overrides += [f"cluster.step.seconds={step_s:.6f}", *links.list_overrides()]
    done = distopt("predict", *overrides, "--format", "json", cwd=folder)
    if done.returncode:
        raise SystemExit(done.stderr)
    prediction = json.loads(done.stdout)
    return float(prediction["compute_s"] + prediction["exchange_s"])


def _time_gloo(network: Network, collective: str, links: Links, span: Span, folder: Path) -> float:
    """Return the seconds of a collective whose messages are as large as a run's."""
    sent_messages = 2 * (HOSTS - 1) / HOSTS if collective == "all-reduce" else HOSTS - 1
    message_bytes = round(span.commits["bytes_up"].iloc[0] / sent_messages)
    command = [sys.executable, "-m", "scripts.bench.networks.gloo", collective, str(folder / "meeting")]
    command += [str(message_bytes), str(HOSTS)]
    environment = os.environ | {"GLOO_SOCKET_IFNAME": "eth0"}
    network.set_links(*links)
    processes = [
        subprocess.Popen(
            [*network.on(rank + 1), *command, str(rank)], cwd=ROOT, env=environment, stdout=subprocess.PIPE
        )
        for rank in range(HOSTS)
    ]
    seconds = [float(process.communicate(timeout=LIMIT_S)[0].split()[-1]) for process in processes]
    network.set_links()
    return statistics.mean(seconds)

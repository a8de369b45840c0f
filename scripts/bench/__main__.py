"""Benchmarks of speed and memory: prints a table, and writes JSON with `--json`.

Both sides of a ratio are measured within minutes on the same machine; absolute numbers are for orientation.
"""

import argparse
import json
import tempfile
from collections.abc import Callable, Iterable
from datetime import date
from pathlib import Path

from scripts.bench.augmented import augmented
from scripts.bench.clients import sampled_clients
from scripts.bench.converted import converted
from scripts.bench.exchange import exchange, throughput
from scripts.bench.long import flat_memory, many_commits
from scripts.bench.many import comparison, report, sweep
from scripts.bench.memory import estimates, large_model, memory
from scripts.bench.models import model_speed
from scripts.bench.neighbours import all_reduce, neighbours
from scripts.bench.network import network
from scripts.bench.page import report_page
from scripts.bench.peers.compare import peers
from scripts.bench.readers import readers
from scripts.bench.server import server_cost
from scripts.bench.servers import servers
from scripts.bench.sim import (
    simulated_cost,
    simulated_memory,
    simulated_orders,
    simulated_rates,
    simulated_throughput,
)
from scripts.bench.start import commands, start
from scripts.bench.streaming import streaming
from scripts.bench.tools import Line, make_images
from scripts.bench.tuning import tuning

BENCHMARKS: dict[str, Callable[[Path], Iterable[Line]]] = {
    "peers": peers,
    "throughput": throughput,
    "exchange": exchange,
    "neighbours": neighbours,
    "network": network,
    "servers": servers,
    "allreduce": all_reduce,
    "start": start,
    "commands": commands,
    "memory": memory,
    "estimates": estimates,
    "large": large_model,
    "server": server_cost,
    "sim": simulated_throughput,
    "sim-orders": simulated_orders,
    "sim-cost": simulated_cost,
    "sim-rates": simulated_rates,
    "sim-memory": simulated_memory,
    "clients": sampled_clients,
    "models": model_speed,
    "converted": converted,
    "augmented": augmented,
    "streaming": streaming,
    "readers": readers,
    "long": flat_memory,
    "million": many_commits,
    "sweep": sweep,
    "tuning": tuning,
    "compare": comparison,
    "report": report,
    "page": report_page,
}


def main() -> int:
    """Run the chosen benchmarks and print their results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=list(BENCHMARKS), action="append", help="default: all")
    parser.add_argument("--json", type=Path, help="also put the numbers into this file, which keeps those of others")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="distopt-bench-") as folder:
        data = Path(folder) / "images.npz"
        make_images(data)
        for name in args.only or BENCHMARKS:
            lines = []
            for line in BENCHMARKS[name](data):
                print(line.row, flush=True)
                lines.append(line._asdict())
            if args.json and lines:
                _keep(args.json, name, lines)
    return 0


def _keep(file: Path, name: str, lines: list[dict[str, object]]) -> None:
    """Put the lines of one benchmark into a file, in the place of earlier ones."""
    found = json.loads(file.read_text()) if file.exists() else {}
    found[name] = {"measured": date.today().isoformat(), "lines": lines}
    file.write_text(json.dumps({each: found[each] for each in BENCHMARKS if each in found}, indent=2) + "\n")


if __name__ == "__main__":
    raise SystemExit(main())

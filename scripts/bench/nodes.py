"""A tuning on Ray clusters of two nodes and of one, each node on a core of its own. It needs root and an idle machine.

The driver shares the first node's core. Programs are cached, and the start of the cluster does not count.
"""

import argparse
import os
import subprocess
import tempfile
import time
from pathlib import Path

from scripts.tools.network import Network, unavailable
from scripts.tools.processes import EXECUTABLE

TUNE = (
    "tune experiment=study/words workers=8 epochs=null cluster=ethernet_10g stop.seconds=5 metric=suboptimality "
    "target=0.02 optimizer=downpour searches=4"
)
BRIEF = ("searches=1", "trials=2", "seeds=1", "final_seeds=1")


def seconds(nodes: int, *overrides: str) -> float:
    """Return the wall time of the tuning on a new cluster."""
    cache = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    with Network(*[1] * nodes, pinned=True, XDG_CACHE_HOME=cache) as network, tempfile.TemporaryDirectory() as folder:
        command = [*network.on(1), EXECUTABLE, *TUNE.split(), *overrides, f"address={network.address}"]
        began = time.perf_counter()
        done = subprocess.run(command, cwd=folder, env=os.environ | network.environment, capture_output=True, text=True)
        took = time.perf_counter() - began
        if not Path(folder, "tuning", "report.html").exists():  # a brief tuning may miss its target, and exit with 1
            raise SystemExit(done.stderr)
        return took


def main() -> None:
    """Print the speedup."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("overrides", nargs="*", help="of the tuning, such as searches=8")
    parser.add_argument("--cached", action="store_true", help="skip the brief first tuning, which only compiles")
    args = parser.parse_args()
    if why := unavailable() or (len(os.sched_getaffinity(0)) < 2 and "two nodes need two cores"):
        parser.error(why)
    if not args.cached:
        seconds(1, *args.overrides, *BRIEF)
    two, one = (seconds(nodes, *args.overrides) for nodes in (2, 1))
    print(f"two nodes tune {one / two:.2f} times as fast as one: {two:.0f} s and {one:.0f} s")


if __name__ == "__main__":
    main()

"""Processor time of the commands that people wait for, over that of another checkout, with cached programs.

python -m scripts.bench.against CHECKOUT
"""

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import psutil

from scripts.bench.tools import TIMES
from scripts.tools.processes import JOINED, node_environment

HERE = Path(__file__).parents[2]
POLL_S = 0.1
WORDS = "experiment=study/words workers=8 epochs=null cluster=ethernet_10g stop.seconds=5"
RATES = ",".join(f"{0.001 * 1.2**i:.6f}" for i in range(20))
COMMANDS = {
    "tuning": f"tune {WORDS} metric=suboptimality target=0.02 optimizer=downpour",
    "sweep": f"run -m launcher=sim epochs=5 budget=per_worker workers=8 local.learning_rate={RATES} seed=range(10)",
    "run": "run optimizer=adag workers=16 epochs=40 budget=per_worker",
}


def processor_time(words: Sequence[str], checkout: Path = HERE) -> float:
    """Return the seconds of all processes of a command. They are polled, as nobody waits for those of Ray."""
    with tempfile.TemporaryDirectory() as folder, Path(folder, "log").open("w+") as log:
        variables = {"XDG_CACHE_HOME": str(Path.home() / ".cache")} | os.environ | node_environment(Path(folder))
        variables = {key: value for key, value in variables.items() if key not in JOINED}
        variables["PYTHONPATH"] = str(checkout.absolute())
        command = [sys.executable, "-m", "distopt", *words]
        root = subprocess.Popen(command, cwd=folder, env=variables, stdout=log, stderr=log)
        driver, spent = psutil.Process(root.pid), dict[int, float]()
        while root.poll() is None:
            time.sleep(POLL_S)
            for each in (driver, *driver.children(recursive=True)):
                with suppress(psutil.Error):
                    spent[each.pid] = sum(each.cpu_times()[:2])
        if root.returncode:
            raise SystemExit(Path(log.name).read_text())
        return sum(spent.values())


def main() -> None:
    """Print a ratio for each command."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("--only", nargs="+", choices=COMMANDS, default=COMMANDS)
    parser.add_argument("--times", type=int, default=TIMES, help="turns of both sides")
    parser.add_argument("--cached", action="store_true", help="skip the first turn, which only compiles")
    args = parser.parse_args()
    for name in args.only:
        ours, theirs = (partial(processor_time, COMMANDS[name].split(), each) for each in (HERE, args.checkout))
        for side in () if args.cached else (ours, theirs):
            side()
        pairs = [(ours(), theirs()) for _ in range(args.times)]
        detail = ", ".join(f"{a:.1f} over {b:.1f} s" for a, b in pairs)
        print(f"{name}: {statistics.median(a / b for a, b in pairs):.2f} ({detail})", flush=True)


if __name__ == "__main__":
    main()

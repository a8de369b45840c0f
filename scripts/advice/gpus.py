"""Predicted utilisation against 16 measurements of DiLoCo on four GPUs, from github.com/Adnan082/diloco-measured.

Nothing is fitted: size and step time are the source's, and the payload is that of `cluster=ethernet_1g`.
"""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from distopt.advice.search import throughput
from distopt.advice.search.question import ask
from distopt.training.building import outline

PARAMETERS, PAYLOAD = 30_800_000, 117 / 125
SETUP = "optimizer=diloco workers=4 cluster=ethernet_1g cluster.step.seconds=0.026 optimizer.window=1,8,32,128"
#: utilisation in percent at each window, by Mbit/s
MEASURED = {
    50: (0.07, 0.55, 2.41, 11.55),
    200: (0.32, 2.48, 10.01, 36.09),
    1000: (1.74, 12.35, 36.01, 71.52),
    5000: (7.76, 40.24, 68.1, 87.0),
}


def rows(folder: Path) -> Iterator[dict[str, Any]]:
    """Yield the relative error of each measurement."""
    del folder
    for rate, measured in MEASURED.items():
        links = [f"cluster.network.{way}.bytes_per_s={PAYLOAD * rate * 1e6 / 8}" for way in ("up", "down")]
        question = ask([*SETUP.split(), *links, "compression=none", "cluster.server.colocated=false"])
        (row,), _ = throughput.table(question, partial(outline, parameters=PARAMETERS))
        for each, real in zip((each for each in row["windows"] if each["kind"] == "plain"), measured, strict=True):
            found = 100 * each["utilisation"]
            yield {
                "mbit_per_s": rate,
                "window": each["window"],
                "measured": real,
                "predicted": found,
                "error": found / real - 1,
            }

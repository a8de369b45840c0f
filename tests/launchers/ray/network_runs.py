"""Runs on hosts in network namespaces."""

import subprocess
from pathlib import Path

from scripts.tools.network import Network
from scripts.tools.processes import EXECUTABLE


def arguments(network: Network, *more: str) -> list[str]:
    fixed = ("run", f"launcher.address={network.address}", "launcher.placement=SPREAD", "workers=2", "name=run")
    return [*fixed, "evaluate.points=1", "output=results", *more]


def assert_replayed(cwd: Path) -> None:
    replayed = subprocess.run([EXECUTABLE, "replay", "results/run"], cwd=cwd, capture_output=True, text=True)
    assert replayed.returncode == 0, replayed.stdout + replayed.stderr
    assert "identical" in replayed.stdout

"""Small simulated sweeps."""

import io
from pathlib import Path
from typing import Any

from rich.console import Console

from distopt.config import combine
from distopt.runner.sweep import End, Sweep

SMALL = ["launcher=sim", "model=booth", "dataset=none", "optimizer=agn", "local=sgd", "local.learning_rate=0.01"]
SMALL += ["workers=2", "stop.updates=6", "evaluate.points=2"]


def sweep(output: Path, *overrides: str, **options: Any) -> tuple[list[End], str]:
    """The ends of a sweep whose labels are the last words of its combinations, and what was told about it."""
    told = io.StringIO()
    runs = combine([*SMALL, f"output={output}", *overrides])
    ends = Sweep(Console(file=told, width=1000), **options).run([(run.words[-1], run.config) for run in runs])
    return ends, told.getvalue()

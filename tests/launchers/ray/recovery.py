"""Watching a real run that is killed and recovers."""

from functools import lru_cache
from pathlib import Path

from distopt.runs import results

SHORTEST_RUN_S = 7.0  # a test learns of a checkpoint up to two seconds late


def hold_back(rounds: int) -> str:
    """Return an override with which so many exchanges outlast a test's kills and signals, however fast the machine."""
    return f"launcher.chaos={{latency:{SHORTEST_RUN_S / rounds:.3f}}}"


def last_checkpoint(folder: Path) -> int:
    return max((int(path.stem) for path in folder.glob("checkpoints/*.json")), default=0)


def has_recovered(folder: Path) -> bool:
    """Return whether a run has resumed or replaced a worker. For polling, it loads the run only after a change."""
    changes = tuple(path.stat().st_mtime_ns for path in (folder / "run.json", *folder.glob("events.arrow")))
    return _has_recovered(folder, changes)


@lru_cache(maxsize=1)
def _has_recovered(folder: Path, changes: tuple[int, ...]) -> bool:
    run = results.load(folder)
    return bool(run.info.get("resumed")) or "replaced" in set(run.events["kind"])

"""Whether real workers shared their processors, so that more workers could not be faster."""

from collections.abc import Sequence
from typing import NamedTuple

from distopt.runs.results import Run


class Sharing(NamedTuple):
    """More workers than processors."""

    workers: int
    processors: float
    kind: str  # core or GPU


def describe_sharing(runs: Sequence[Run]) -> str | None:
    """Return how many workers shared how many cores or GPUs in the most crowded run; None if none shared any."""
    sharings = [_find_sharing(run) for run in runs]
    shared = [sharing for sharing in sharings if sharing]
    if not shared:
        return None
    worst = max(shared, key=lambda sharing: sharing.workers / sharing.processors)
    prefix = "up to " if len(set(sharings)) > 1 else ""
    plural = "" if worst.processors == 1 else "s"
    return f"{prefix}{worst.workers} workers shared {worst.processors:g} {worst.kind}{plural}"


def _find_sharing(run: Run) -> Sharing | None:
    actors = run.info.get("actors") or []
    workers = run.info.get("workers", 0)
    if not actors:
        return None
    kind = "core"
    processors = len(actors) * (run.info.get("cpus_per_actor") or 1)
    if run.info.get("gpus_per_actor"):
        kind = "GPU"
        processors = len(actors) * run.info["gpus_per_actor"]
    elif run.config.get("launcher", {}).get("address") is None and processors < len(actors):
        processors = min(len(actors), run.info.get("host", {}).get("cores") or 1)  # a share of a core is no limit
    takes_turns = any(len(actor.get("workers") or ()) > 1 for actor in actors)
    return Sharing(workers, processors, kind) if takes_turns or processors < len(actors) else None

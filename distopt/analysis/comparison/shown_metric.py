"""The metric and the split by which some runs are shown."""

from collections.abc import Sequence

from distopt.records import Metric
from distopt.runs.results import Run


def stored_split(split: str | None) -> str | None:
    """Return the split under which runs store the evaluations that a user asks for."""
    return "validation" if split == "test" else split


def choose(runs: Sequence[Run], metric: str | None, split: str | None) -> tuple[Metric, str]:
    """Return metric and split: by default the primary metric, and validation if the runs have it, else train."""
    if split is None:
        split = "validation" if any((run.columns["split"] == "validation").any() for run in runs) else "train"
    evaluated = sorted(runs, key=lambda run: not run.evaluations)  # these know best what there is
    recorded = [each for run in reversed(evaluated) for each in run.all_metrics]
    surest_last = sorted(recorded, key=lambda each: (each.is_directed, not each.guessed))
    known = {each.name: each for each in surest_last}
    primary = evaluated[0].metrics[0]
    return (primary if metric is None else known[metric]), split

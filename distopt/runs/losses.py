"""The loss curves of a run, in the form in which its health is judged."""

from contextlib import suppress
from typing import NamedTuple

import numpy as np

from distopt.errors import ResultsError
from distopt.metrics.convergence import Array, curve
from distopt.runs.results import Run, read_columns


class LossCurve(NamedTuple):
    """The loss on one split at each evaluation, beginning with the untrained model's."""

    split: str
    updates: Array
    progress: Array  # the sum of the learning rates so far, in any unit; at a constant rate, the updates
    values: Array


def read_loss_curves(run: Run) -> list[LossCurve]:
    """Return the curves that a run has, that of the training set first."""
    rate_updates, rate_sums = _sum_learning_rates(run)
    curves = []
    for split in ("train", "validation"):
        updates, values = curve(run.columns, "loss", split, "updates")
        progress = np.interp(updates, rate_updates, rate_sums) if rate_sums.size else updates
        if values.size:
            curves.append(LossCurve(split, updates, progress, values))
    return curves


def _sum_learning_rates(run: Run) -> tuple[Array, Array]:
    """Return updates, and the sum of the commits' learning rates until each; both are empty without a schedule."""
    if run.config.get("schedule", {}).get("name", "constant") != "constant":
        with suppress(ResultsError):  # a comparison needs no commits otherwise, so it does not fail for them
            commits = read_columns(run.folder, "commits", run.status)
            if "rate" in commits and np.nansum(commits["rate"]) > 0:
                return np.append(0.0, commits["update"]), np.append(0.0, np.nancumsum(commits["rate"]))
    return np.empty(0), np.empty(0)

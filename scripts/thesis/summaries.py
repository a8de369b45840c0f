"""What is kept of a run: a few kilobytes from which every verdict and figure can be made again."""

from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import ArrayLike, NDArray

from distopt.metrics.convergence import Curve, curve
from distopt.runs.results import Run
from scripts.thesis.published import LEVELS
from scripts.tools.store import Summary

BIN_S = 5.0  # the thesis averages the workers' batch accuracies over five seconds, every second
EARLY, BLOCK = 400, 10  # the workers' loss is kept for so many updates, in means of so many
MINIMUM = (1.0, 3.0)  # of Booth's function


def summarize(study: str, run: Run) -> Summary:
    """Return the measurements of a run of a study."""
    measure = {"direction": _direction, "exchange": _ending}
    told = {"status": run.status, "code": run.info["code"], "wall_s": round(run.info["total_s"])}
    return told | measure.get(study, _network)(run)


def as_curve(stored: dict[str, list[float]]) -> Curve:
    """Return a curve of a summary."""
    y = np.array(stored["y"], np.float64)
    return Curve(np.array(stored.get("x", np.arange(len(y))), np.float64), y)


def workers_accuracy(commits: pd.DataFrame) -> NDArray[np.float64]:
    """Return the thesis's training curve: for each second t the mean batch accuracy of all steps in [t, t + 5).

    Time begins with the first step. Commits record the mean over their window, so each step gets that mean, at evenly
    spaced times. Seconds without a step are interpolated.
    """
    ends = (commits["exchange_s"] + commits["compute_s"]).groupby(commits["worker"]).cumsum().to_numpy()
    steps = commits["steps"].to_numpy(np.int64)
    after = np.repeat(np.cumsum(steps), steps) - np.arange(steps.sum()) - 1  # later steps of the same window
    times = np.repeat(ends, steps) - after * np.repeat(commits["compute_s"].to_numpy() / steps, steps)
    second = (times - times.min()).astype(np.int64)
    hits, counts = (
        np.convolve(np.bincount(second, weights), np.ones(int(BIN_S)))[int(BIN_S) - 1 :]
        for weights in (np.repeat(commits["accuracy"].to_numpy(), steps), None)
    )
    seen = np.flatnonzero(counts)
    return np.interp(np.arange(len(counts)), seen, hits[seen] / counts[seen])


def _network(run: Run) -> Summary:
    commits, early = run.commits, run.commits.head(EARLY)
    last = commits.groupby("worker").tail(1)
    return {
        "time_s": round(run.summary["time_s"], 1),
        "validation": _short(run.summary["validation_accuracy_final"]),
        "train": _short(run.summary["train_accuracy_final"]),
        "workers_train": _short(np.average(last["accuracy"], weights=last["steps"])),
        "staleness": _short(commits["staleness"].quantile(LEVELS)),
        "staleness_mean": _short(commits["staleness"].mean()),
        "validation_curve": _stored(curve(run.evals, "accuracy", "validation")),
        "train_curve": _stored(curve(run.evals, "accuracy", "train")),
        "workers_curve": {"y": _short(workers_accuracy(commits))},
        "early_loss": _short(early["loss"].groupby(np.arange(len(early)) // BLOCK).mean()),
    }


def _ending(run: Run) -> Summary:
    return {"updates": run.summary["updates"]}


def _direction(run: Run) -> Summary:
    """Return the cosine between the first commit and the direction to the minimum, and the commit's length."""
    start, after = run.evals.drop_duplicates("update")[["x0", "x1"]].to_numpy(np.float64)[:2]
    move, way = after - start, MINIMUM - start
    length = np.linalg.norm(move)
    return {"cosine": _short(move @ way / (length * np.linalg.norm(way))), "length": _short(length)}


def _stored(found: Curve) -> dict[str, Any]:
    return {"x": _short(found.x), "y": _short(found.y)}


def _short(values: ArrayLike) -> Any:
    """Return a number or a list of numbers with five significant digits; None for what is not finite."""
    array = np.asarray(values, np.float64)
    if array.ndim:
        return [_short(value) for value in array]
    return float(f"{array:.5g}") if np.isfinite(array) else None

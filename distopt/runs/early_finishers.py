"""The warning for a run with `budget=per_worker` in which some workers finished early."""

from typing import NamedTuple

import numpy as np

from distopt.errors import ResultsError
from distopt.runs.results import Run, read_columns

REMEDY = "set budget=shared, so that all train until the end"
USED = 0.95  # share of its local steps below which a run has not used its budget
LONG_TAIL = 0.25  # share of a run's time that distorts its measured times, whatever happens to the loss
RISE = 0.1  # share by which the loss must rise in a shorter tail
CLEAR = 2.0  # factor by which that rise must exceed the largest between two late evaluations before the tail
VISIBLE = 0.005  # share of the untrained loss below which a rise is noise around 0


class Tail(NamedTuple):
    """The end of a run, from the last commit of the first worker that has finished."""

    time_share: float
    loss_before: float  # at the last evaluation before it
    final_loss: float
    has_loss_risen: bool
    was_near_best: bool  # most of the rise above the best loss is in the tail


def measure_tail(run: Run) -> Tail | None:
    """Return the end of a run; None unless some worker made two or more commits after another had finished."""
    if not (run.info.get("worker_steps") and run.summary.get("time_s") and run.evaluations):
        return None
    if (start := _find_start_of_tail(run)) is None:
        return None
    update, time_s = start
    is_last_split = run.columns["split"] == run.columns["split"][-1]  # the validation set, if there is one
    losses = run.columns["loss"][is_last_split]
    evaluations_before = np.count_nonzero(run.columns["update"][is_last_split] <= update)
    loss_before = float(losses[max(0, evaluations_before - 1)])
    final_loss = float(losses[-1])
    rise = final_loss - loss_before
    noise = np.diff(losses[evaluations_before // 2 : evaluations_before]).max(initial=0.0)
    return Tail(
        time_share=1 - time_s / run.summary["time_s"],
        loss_before=loss_before,
        final_loss=final_loss,
        has_loss_risen=bool(rise > max(RISE * abs(loss_before), VISIBLE * abs(losses[0]), CLEAR * noise)),
        was_near_best=loss_before - float(losses.min()) < rise,
    )


def _find_start_of_tail(run: Run) -> tuple[int, float] | None:
    """Return the update and the time at which the first worker finished, if a tail follows."""
    try:
        commits = read_columns(run.folder, "commits", run.status)
    except ResultsError:  # a comparison needs no commits otherwise, so it does not fail for them
        return None
    limits = run.info["worker_steps"]
    workers = commits["worker"].astype(np.int64)
    steps = np.bincount(workers, commits["steps"], len(limits))[: len(limits)]
    committers, places_from_end = np.unique(workers[::-1], return_index=True)
    has_finished = np.isin(committers, np.flatnonzero(steps >= limits))
    if not has_finished.any():
        return None
    row = len(workers) - 1 - places_from_end[has_finished].max()
    later_committers = workers[commits["update"] > commits["update"][row]]
    if len(np.unique(later_committers)) == len(later_committers):
        return None
    return int(commits["update"][row]), float(commits["time_s"][row])


def describe_early_finishers(run: Run) -> str | None:
    """Return a warning if workers with budgets of their own ended the run early, or left the others alone."""
    effect = run.info.get("worker_steps") and (_describe_unused_steps(run) or _describe_tail(run))
    return f"some workers finished early: {effect}; {REMEDY}" if effect else None


def _describe_unused_steps(run: Run) -> str | None:
    budget = sum(run.info["worker_steps"])
    steps = round((run.summary.get("window_mean") or 0) * run.summary["commits"])
    if run.status != "done" or run.info.get("launcher") == "replay" or steps >= USED * budget:
        return None
    return f"the run has used only {100 * steps / budget:.0f} % of its budget, {steps:,} of {budget:,} local steps"


def _describe_tail(run: Run) -> str | None:
    tail = measure_tail(run)
    if tail is None or not (tail.has_loss_risen or tail.time_share >= LONG_TAIL):
        return None
    effect = f"they were missing for the last {max(1, 100 * tail.time_share):.0f} % of the time"
    if tail.has_loss_risen:
        effect += f", in which the loss rose from {tail.loss_before:.4g} to {tail.final_loss:.4g}"
    return effect

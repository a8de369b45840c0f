"""Trains a run for longer: `resume=DIR` with a larger budget continues from a checkpoint, in a new folder.

A worker's last window may be shorter than the others, and after it the worker leaves. A checkpoint serves only if it
was taken before any worker got there, since the longer run then passes through the same state. With a WSD schedule,
it must also precede the decay.
"""

import math
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from distopt.errors import ResultsError
from distopt.launchers.exchange import choose_exchange
from distopt.launchers.forecast import describe_fit, fit_schedule
from distopt.launchers.inprocess.engine_plan import plan_engine
from distopt.launchers.interface import load_launcher
from distopt.optimizers.schedules import find_decay_start, is_stretched
from distopt.records import ANSWERED, COLUMNS, Checkpoint
from distopt.runs import checkpoints
from distopt.schema import BUDGETS, SAMPLE_BUDGETS
from distopt.settings import changed, flat
from distopt.training import building
from distopt.training.plan.budget import Budget
from distopt.training.plan.experiment import Experiment

if TYPE_CHECKING:
    from distopt.runs.results import Run

ANEW = "repeat its command with the larger budget"


def with_budgets_of(config: Mapping[str, Any], stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return a configuration with the budgets of a stored run."""
    settings = flat(stored)
    return changed(config, {key: settings.get(key) for key in BUDGETS})


def count_shared_commits(longer: Experiment, run: "Run") -> int:
    """Return how many of a run's commits may precede the checkpoint from which a longer one continues; -1: none serves.

    Raises:
        ResultsError: the run cannot be continued, or the new budget would not train it further.
    """
    shorter = building.build(with_budgets_of(longer.config, run.config), longer.problem.dataset, longer.problem.weights)
    workers, steps = (run.commits[column].to_numpy(np.int64) for column in ("worker", "steps"))
    taken = np.bincount(workers, steps, longer.workers)
    if problem := _find_obstacle(longer, run, taken) or _find_changed_schedule(shorter, longer):
        raise ResultsError(f"resume={run.folder}: {problem}")
    old_limits = shorter.budget.own_limits.steps
    new_limits = longer.budget.own_limits.steps
    room = np.minimum(old_limits, new_limits) - count_margin(longer.budget)
    room = np.where(old_limits == new_limits, np.inf, room)
    shared_room = min(shorter.budget.uncut_steps, longer.budget.uncut_steps)
    if shorter.budget.shared_steps == longer.budget.shared_steps:
        shared_room = np.inf
    if (room < 0).any() or shared_room < 0 or _changes_engine(shorter, longer):
        return -1
    if describe_fit(fit_schedule(choose_exchange(shorter)).clock) != describe_fit(longer.clock):
        return -1
    taken_by_then = run.commits.groupby("worker")["steps"].cumsum().to_numpy()
    is_too_late = (taken_by_then > room[workers]) | (steps.cumsum() > shared_room)
    if _moves_schedule(shorter, longer):
        is_too_late |= run.commits["clock"].to_numpy() > min(map(find_last_stable_clock, (shorter, longer)))
    return int(next(iter(np.flatnonzero(is_too_late)), len(workers)))


def count_margin(budget: Budget) -> int:
    """Return the steps that a worker must have left at a checkpoint: its next window, which may be under way.

    Without a barrier, that window's commit may already wait at the server, and must not have been its last.
    """
    return budget.window + (not budget.synchrony.barrier(budget.workers))


def find_last_stable_clock(experiment: Experiment) -> float:
    """Return the latest `clock` of a commit after which no worker has begun the decay of a WSD schedule.

    It is infinite unless the budget moves that decay, and no earlier learning rate.
    """
    settings, budget = experiment.spec.recipe.schedule, experiment.budget
    if not is_stretched(settings) or experiment.spec.outages.are_expected or budget.has_local_epochs:
        return math.inf
    decay_start = find_decay_start(settings, experiment.clock.reach)
    if decay_start is None:
        return math.inf
    pace = {"updates": 0, "steps": 1, "samples": budget.workers * budget.batch_size}[experiment.clock.unit]
    return decay_start - 2 * budget.window * pace  # the commit's own window, and the next one


def _moves_schedule(shorter: Experiment, longer: Experiment) -> bool:
    has_other_end = shorter.clock.reach != longer.clock.reach or shorter.clock.divisor != longer.clock.divisor
    return is_stretched(longer.spec.recipe.schedule) and has_other_end


def _changes_engine(shorter: Experiment, longer: Experiment) -> bool:
    """Return whether only the longer run has a faster engine, which rounds differently; the shorter one is cheap."""
    if not load_launcher(longer.config).PLANS_ENGINE:
        return False
    return plan_engine([shorter]).kind is not plan_engine([longer]).kind


def _find_obstacle(longer: Experiment, run: "Run", taken: np.ndarray) -> str | None:
    """Return why a run would get no further, given the steps that each worker has taken; None if it would."""
    settings = flat(longer.config)
    if run.status in ANSWERED and run.stop and not run.stop.is_by_budget:
        return f"the run is {run.status} ({run.stop.reason}), and a larger budget does not change that"
    if not checkpoints.exists(run.folder):
        return f"the run kept no checkpoint; {ANEW}, and add checkpoint.seconds=600 to be able to continue that"
    for key, column in (("stop.updates", "update"), ("stop.seconds", "time_s")):
        if settings[key] is not None and settings[key] <= run.commits[column].max():
            return f"the run has already reached {key}={settings[key]}; raise it, or set it to null"
    shared_steps = longer.budget.shared_steps
    is_used_up = shared_steps <= taken.sum() if shared_steps else (longer.budget.steps <= taken).all()
    if is_used_up:
        key = next(key for key in SAMPLE_BUDGETS if settings[key] is not None)
        return f"the run has already used up {key}={settings[key]}; raise it, or set it to null"
    return None


def _find_changed_schedule(shorter: Experiment, longer: Experiment) -> str | None:
    """Return why the longer run would have had other learning rates so far; None if it would have had the same."""
    schedule = longer.config["schedule"]
    if not _moves_schedule(shorter, longer) or find_last_stable_clock(shorter) < math.inf:
        return None
    remedy = "give schedule.length in steps, with a final rate above 0,"
    if not (longer.spec.outages.are_expected or longer.budget.has_local_epochs):
        remedy += " or take schedule=wsd with schedule.warmup in steps,"
    return (
        f"schedule={schedule['name']} is stretched over the budget, so a longer run has other learning rates from its "
        f"start; {ANEW}, and {remedy} to be able to continue that"
    )


def copy_beginning(source: Path, target: Path, start: Checkpoint, info: Mapping[str, Any]) -> None:
    """Give the folder of a longer run the tables of the shorter one, and the checkpoint from which it continues."""
    for name in (f"{table}{suffix}" for table in COLUMNS for suffix in (".arrow", ".parquet")):
        if (source / name).is_file():
            shutil.copyfile(source / name, target / name)
    checkpoints.write(target, start._replace(run=checkpoints.identity(info)))

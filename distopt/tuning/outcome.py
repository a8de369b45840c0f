"""The outcome of a tuning: a table with one row per contender, the best first, and a verdict."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd

from distopt.errors import listed
from distopt.metrics.statistics import UNKNOWN, Interval, mean_interval, paired_difference
from distopt.metrics.tiers import estimate, tiers
from distopt.tuning.audit import Finding, objections
from distopt.tuning.goal import SPAN, Goal
from distopt.tuning.tuned import Tuned, by_label

Array = npt.NDArray[np.float64]
PENALTY = 2  # in tiers and intervals over searches, a miss counts as so many times the budget
COLUMNS = ("difference", "chosen_by", "typical_worse_by", "failed", "samples", "time_s", "setting", "tier", "default")


def units(own: Sequence[Tuned], goal: Goal, seeds: int) -> Array:
    """Return the independent values of a contender: one per search, or with a single search one per final seed."""
    if len(own) > 1:
        return np.array([goal.value(each.final) for each in own])
    return np.array([score.value for score in own[0].final] or [goal.worst] * seeds)


def log_times(times: Array, goal: Goal) -> Array:
    """Return the logarithms of times to the target, with a penalty for a miss."""
    horizon = goal.horizon or float(np.max(times, initial=1.0, where=np.isfinite(times)))
    return np.log(np.clip(times, horizon / SPAN, PENALTY * horizon))


def table(searches: Sequence[Tuned], goal: Goal) -> pd.DataFrame:
    """Return the table.

    - `final`, or `time_to_target_s` with a target: of the final runs, with an interval over `units`. A time is the
      median over seeds, and its geometric mean over several searches, with `PENALTY`; infinite if half of them miss.
    - `difference`: of the final values from those of the first row, paired by unit. Not with a target.
    - `chosen_by`: what the chosen trial reached, on the samples on which it was chosen. It flatters.
    - `typical_worse_by`: how much worse the median trial is than the best one. A trial that did not finish, or never
      reached the target, is infinitely worse. NaN where trials were pruned.
    - `failed`: trials of which a run did not finish, or did not reach the target in the whole budget.
    - `samples`: drawn in all trials. `time_s`: mean of the final runs, on their clock.
    - `setting`: the chosen one, as overrides; of several searches that of the median one.
    - `tier`: see `distopt.metrics.tiers`. Who has no value comes last.
    - `default`: what the first trial, with the untuned defaults, reached.
    """
    name, grouped = "final" if goal.target is None else "time_to_target_s", by_label(searches)
    values = {label: units(own, goal, max(len(each.final) for each in searches) or 1) for label, own in grouped.items()}
    places = _tiers(values, goal)
    rows = [_row(own, goal) | _value(values[label], len(own), goal).columns(name) for label, own in grouped.items()]
    rows.sort(key=lambda row: [*places].index(row["optimizer"]))
    for row in rows:
        row["tier"], own, first = places[row["optimizer"]], values[row["optimizer"]], values[rows[0]["optimizer"]]
        if goal.target is None:
            known = own is not first and np.isfinite([*own, *first]).all()
            row |= (paired_difference(own, first)[0] if known else UNKNOWN).columns("difference")
    frame, order = pd.DataFrame(rows), ("optimizer", name, *COLUMNS)
    return frame[[column for key in order for column in (key, f"{key}_low", f"{key}_high") if column in frame]]


def _tiers(values: Mapping[str, Array], goal: Goal) -> dict[str, int]:
    """Return the tier of each contender, the best first."""
    if goal.target is not None:
        costs = {label: [log_times(own, goal)] for label, own in values.items() if np.isfinite(own).any()}
    else:
        costs = {label: [goal.sign * own] for label, own in values.items() if np.isfinite(own).all()}
    found = {label: place.tier for label, place in tiers(costs).items()}
    return found | {label: max(found.values(), default=0) + 1 for label in values if label not in found}


def _value(values: Array, searches: int, goal: Goal) -> Interval:
    if searches == 1:
        return goal.interval(values.tolist())
    if goal.target is None:
        return mean_interval(values)
    if not np.isfinite(np.median(values)):
        return UNKNOWN._replace(value=goal.worst)
    return Interval(*np.exp(estimate([log_times(values, goal)])[0]).tolist())


def _row(own: Sequence[Tuned], goal: Goal) -> dict[str, Any]:
    middle = sorted(own, key=lambda each: goal.worse(goal.value(each.final), 0.0))[(len(own) - 1) // 2]
    values = np.array([goal.value(trial.scores) for trial in middle.trials])
    best = float(values.min() if goal.lower else values.max())
    pruned = any(score.ending == "pruned" for trial in middle.trials for score in trial.scores)
    times = [score.time_s for each in own for score in each.final]
    return {
        "optimizer": middle.label,
        "chosen_by": goal.value(middle.scores) if middle.scores else float("nan"),
        "typical_worse_by": goal.worse(float(np.median(values)), best) if np.isfinite(best) and not pruned else np.nan,
        "failed": sum(trial.failed for each in own for trial in each.trials),
        "samples": sum(each.samples for each in own),
        "time_s": float(np.mean(times)) if times else float("nan"),
        "setting": "no successful trial" if middle.chosen is None else " ".join(middle.chosen),
        "default": float(np.median([goal.value(each.default) if each.default else np.nan for each in own])),
    }


def verdict(
    first: Sequence[str], slower: Mapping[str, float], findings: Sequence[Finding], searches: int
) -> tuple[str | None, str]:
    """Return the winner, if there is one that no finding undermines, and a sentence that says so or why not.

    Args:
        first: the labels in the first tier, the leader first; none if nobody has a value.
        slower: by label, how many times the leader's time a contender took; empty if no time is scored.
        findings: of the audit.
        searches: of each contender. One leaves the variance of the search unknown.
    """
    if not first:
        return None, "no winner: no optimizer has a result"
    leads = f"no winner: {first[0]} leads{' in a screening with one search' * (searches == 1)}"
    if against := objections(findings, first[0], slower):
        whose = listed(dict.fromkeys(each.optimizer or "the goal" for each in against))
        return None, f"{leads}, but the findings on {whose} undermine that"
    if searches == 1:
        return None, f"{leads}; set searches=3 to test that"
    if len(first) > 1:
        return None, f"no winner: {listed(first)} do not differ significantly"
    return first[0], f"winner: {first[0]}"


def verdict_of(rows: pd.DataFrame, findings: Sequence[Finding], searches: int) -> tuple[str | None, str]:
    """Return the `verdict` on a `table`."""
    timed = "time_to_target_s" in rows
    values = rows.set_index("optimizer")["time_to_target_s" if timed else "final"]
    best = float(values.iloc[0])
    first = [*rows["optimizer"][rows["tier"] == 1]] if np.isfinite(best) else []
    slower = {str(label): time / best for label, time in values.items()} if timed and first and best else {}
    return verdict(first, slower, findings, searches)


def final_folders(searches: Sequence[Tuned]) -> set[Path]:
    """Return the folders of the final runs."""
    return {Path(score.folder) for each in searches for score in each.final if score.folder}

"""The outcome of a tuning as a table: one row per contender, the best first."""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pandas as pd

from distopt.metrics.statistics import UNKNOWN, paired_difference
from distopt.tuning.goal import Goal
from distopt.tuning.search import Tuned


def table(found: Sequence[Tuned], goal: Goal) -> pd.DataFrame:
    """Return the table.

    - `final`, or `time_to_target_s` with a target: of the final runs, mean or median over seeds with its interval.
    - `difference`: of the final values from those of the first row, paired by seed. Not with a target.
    - `chosen_by`: what the best trial reached, on the samples on which it was chosen. It flatters.
    - `typical_worse_by`: how much worse the median trial is than the best one. A trial that did not finish, or never
      reached the target, is infinitely worse.
    - `failed`: trials of which a run did not finish, or did not reach the target.
    - `samples`: drawn in all trials. `time_s`: mean of the final runs, on their clock.
    - `setting`: the chosen one, as overrides.
    """
    name = "final" if goal.target is None else "time_to_target_s"
    rows = sorted((_row(each, goal, name) for each in found), key=lambda row: _order(row, goal, name))
    values = [row.pop("values") for row in rows]
    for row, own in zip(rows, values, strict=True) if goal.target is None else ():
        known = own is not values[0] and len(own) == len(values[0]) and np.isfinite([*own, *values[0]]).all()
        row |= (paired_difference(own, values[0])[0] if known else UNKNOWN).columns("difference")
    order = ["optimizer", name, "difference", "chosen_by", "typical_worse_by", "failed", "samples", "time_s", "setting"]
    frame = pd.DataFrame(rows)
    return frame[[column for key in order for column in (key, f"{key}_low", f"{key}_high") if column in frame]]


def _order(row: dict[str, Any], goal: Goal, name: str) -> tuple[bool, float]:
    return bool(np.isnan(row[name])), goal.worse(row[name], 0.0)


def _row(tuned: Tuned, goal: Goal, name: str) -> dict[str, Any]:
    scores = np.array([goal.score(runs) for runs in tuned.trials.values()])
    best = float(scores.min() if goal.lower else scores.max())
    values = [goal.value(run) for run in tuned.final]
    runs = [run for each in (*tuned.trials.values(), *tuned.heats) for run in each if run]
    times = [run.summary["time_s"] for run in tuned.final if run]
    typical = goal.worse(float(np.median(scores)), best) if np.isfinite(best) else float("nan")
    return {
        "optimizer": tuned.contender.label,
        "values": values,
        **goal.interval(values).columns(name),
        "chosen_by": best if np.isfinite(best) else float("nan"),
        "typical_worse_by": typical,
        "failed": sum(not np.isfinite([goal.value(run) for run in runs]).all() for runs in tuned.trials.values()),
        "samples": sum(run.summary["samples"] for run in runs),
        "time_s": float(np.mean(times)) if times else float("nan"),
        "setting": " ".join(tuned.chosen or ()) if tuned.chosen is not None else "no successful trial",
    }

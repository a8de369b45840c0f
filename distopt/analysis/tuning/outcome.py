"""A tuning's standings for programs: the rows of `table.csv`, and the verdict in JSON.

`docs/reference/tuning.md` defines the columns.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pandas as pd

from distopt.analysis.goal import Goal
from distopt.analysis.standings import Place, Standings
from distopt.analysis.tuning.contest import find_median_search
from distopt.analysis.tuning.tuned import Tuned, by_label
from distopt.analysis.verdicts import Verdict
from distopt.errors import listed
from distopt.schema import costs

TIME = "time_to_target_s"


def tabulate_standings(standings: Standings, searches: Sequence[Tuned], goal: Goal) -> pd.DataFrame:
    """Return a row per contender, the best first."""
    contenders = by_label(searches)
    rows = []
    for place in standings.places:
        row: dict[str, Any] = {"optimizer": place.name}
        if goal.target is None:
            row |= place.estimate.interval.columns("final") | place.gap.interval.columns("difference")
        else:
            row |= place.estimate.interval.columns(name_cost_column(goal))
        row |= tabulate_searches(contenders[place.name], goal)
        row |= {"setting": place.entry.selection.setting, "tier": place.tier}
        row["default"] = score_defaults(contenders[place.name], goal)
        if goal.target is not None:
            row |= tabulate_slowdown(place, name_cost_column(goal)) | {"success_rate": measure_success(place)}
        rows.append(row | {"beaten": place.gap.verdict is Verdict.BEHIND})
    return pd.DataFrame(rows)


def name_cost_column(goal: Goal) -> str:
    """Return the column of the cost to a goal's target."""
    return TIME if goal.axis == costs.TIME else costs.COSTS[goal.axis].column


def tabulate_slowdown(place: Place, column: str = TIME) -> dict[str, float]:
    """Return the columns of a cost over the leader's, and of the bounds after a miss."""
    slowdown = place.gap.interval.columns("slowdown")
    return {f"{column}_bound": place.estimate.bound, **slowdown, "slowdown_bound": place.gap.bound}


def measure_success(place: Place) -> float:
    """Return the share of final runs that have a score, as the mean over searches."""
    return float(
        np.mean([np.isfinite(list(search.values()) or [np.inf]).mean() for search in place.entry.scores.by_search])
    )


def score_defaults(searches: Sequence[Tuned], goal: Goal) -> float:
    """Return what the first trial reached, as the median over searches."""
    return float(np.median([goal.value(search.default) if search.default else np.nan for search in searches]))


def tabulate_searches(searches: Sequence[Tuned], goal: Goal) -> dict[str, float]:
    """Return the columns that say how a contender's searches went, and what they cost."""
    median = find_median_search(searches, goal)
    durations = [score.time_s for search in searches for score in search.final]
    return {
        "chosen_by": goal.value(median.scores) if median.scores else np.nan,
        "typical_worse_by": _measure_sensitivity(median, goal),
        "failed": sum(trial.failed for search in searches for trial in search.trials),
        "samples": sum(search.samples for search in searches),
        "time_s": float(np.mean(durations)) if durations else np.nan,
    }


def _measure_sensitivity(search: Tuned, goal: Goal) -> float:
    """Return how much worse the median trial is than the best; NaN if trials were pruned."""
    values = [goal.value(trial.scores) for trial in search.trials]
    is_pruned = any(score.ending == "pruned" for trial in search.trials for score in trial.scores)
    if is_pruned or not np.isfinite(values).any():
        return np.nan
    return goal.worse(float(np.median(values)), min(values) if goal.lower else max(values))


def give_verdict(standings: Standings) -> tuple[str | None, str]:
    """Return the winner, if there is one, and a line that says so or why not."""
    leaders = [place.name for place in standings.leaders]
    searches = standings.places[0].entry.selection.searches
    if not leaders:
        reaches = "reaches the target in every search" if searches > 1 else "reaches the target"
        return None, f"no winner: no optimizer {reaches if standings.measure.is_timed else 'has a result'}"
    if len(leaders) > 1:
        return None, f"no winner: {listed(leaders)} are tied"
    leads = f"no winner: {leaders[0]} leads"
    if objections := standings.objections:
        subjects = dict.fromkeys(finding.optimizer or "the target or budget" for finding in objections)
        return None, f"{leads}, but that is in doubt: see the warnings about {listed(subjects)}"
    if not standings.winner:
        return None, f"{leads}; {_classify_undecided(standings)}"
    return standings.winner.name, f"winner: {standings.winner.name}"


def _classify_undecided(standings: Standings) -> str:
    by_word: dict[str, list[str]] = {}
    for place in standings.undecided:
        by_word.setdefault(place.gap.verdict, []).append(place.name)
    return "; ".join(f"{word}: {listed(labels)}" for word, labels in by_word.items())

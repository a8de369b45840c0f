"""A tuning as a contest: each contender with the final runs of its searches."""

from collections.abc import Mapping, Sequence

import numpy as np

from distopt.analysis.audit import audit_standings
from distopt.analysis.evidence import INSTANT_S, LUCK, Finals, Times
from distopt.analysis.findings import Finding
from distopt.analysis.goal import Goal
from distopt.analysis.labels import Label
from distopt.analysis.standings import Entry, Measure, Selection, Standings, rank
from distopt.analysis.tuning.brackets import estimate_remaining_gain
from distopt.analysis.tuning.tuned import Tuned, by_label

NO_SETTING = "no successful trial"
SpecialCases = Mapping[str, int]  # how many searches chose each


def rank_searches(
    searches: Sequence[Tuned],
    goal: Goal,
    findings: Sequence[Finding] = (),
    special: Mapping[str, SpecialCases] | None = None,
    *,
    is_rescored: bool = False,
) -> Standings:
    """Return the standings of all searches on one workload, given their audit and each contender's special cases.

    If the final runs are rescored for other final values, the trials say nothing about the luck of their search.
    """
    contenders = by_label(searches)
    entries = [_enter_contender(contenders[label], goal, (special or {}).get(label, {})) for label in contenders]
    if is_rescored and goal.target is None:
        entries = [entry._replace(scores=entry.scores._replace(luck=0.0, validated=())) for entry in entries]
    standings = rank(Measure(goal.measure, goal.metric.better, goal.target, axis=goal.axis), entries)
    return audit_standings(standings.add_findings(findings), goal)


def collect_scores(searches: Sequence[Tuned], goal: Goal) -> Times | Finals:
    """Return the scores of a contender's final runs, which are paired with others by their positions."""
    by_search = [dict(enumerate(score.value for score in search.reported)) for search in searches]
    if goal.target is not None:
        return Times(by_search, LUCK, goal.limit, goal.earliest or INSTANT_S)
    finals = Finals([values or {0: goal.worst} for values in by_search], goal.sign, measure_luck(searches, goal))
    if goal.split != "validation" or goal.reported_on != "test":
        return finals
    return finals._replace(validated=[dict(enumerate(score.value for score in search.scores)) for search in searches])


def measure_luck(searches: Sequence[Tuned], goal: Goal) -> float:
    """Return what the best setting of a search for a final value could still gain between its neighbours."""
    return float(np.median([estimate_remaining_gain(search.trials, goal) for search in searches]))


def find_median_search(searches: Sequence[Tuned], goal: Goal) -> Tuned:
    """Return the search whose setting stands for a contender."""
    ordered = sorted(searches, key=lambda search: goal.worse(goal.value(search.reported), 0.0))
    return ordered[(len(ordered) - 1) // 2]


def _enter_contender(searches: Sequence[Tuned], goal: Goal, special: SpecialCases) -> Entry:
    median = find_median_search(searches, goal)
    finals = [score for search in searches for score in search.final]
    reported = [score for search in searches for score in search.reported]
    selection = Selection(
        setting=NO_SETTING if median.chosen is None else Label("", median.chosen, text=str(median.chosen)),
        keys=tuple(median.chosen or ()),
        tried=len(median.trials),
        searches=len(searches),
        special_cases=tuple(name for name, count in special.items() if 2 * count > len(searches)),
        included=tuple(median.included),
    )
    return Entry(
        median.label,
        collect_scores(searches, goal),
        selection,
        seeds=sum(search.seeds for search in searches),
        final=float(np.mean([score.last for score in finals])) if finals else np.nan,
        has_failed=any(score.unstable or score.ending == "failed" for score in reported),
        stored_scores=tuple(reported),
    )

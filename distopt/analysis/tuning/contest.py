"""A tuning as a contest: each contender with the final runs of its searches."""

from collections.abc import Mapping, Sequence

import numpy as np

from distopt.analysis.contest import Contest, Entry, Measure, Selection
from distopt.analysis.evidence import SearchedFinals, SearchedTimes, Searches
from distopt.analysis.findings import Finding
from distopt.analysis.goal import Goal
from distopt.analysis.pairs import excuse_special_case
from distopt.analysis.standings import Evidence, Standings, rank
from distopt.analysis.tuning.audit import audit_evidence
from distopt.analysis.tuning.tuned import Tuned, by_label

NO_SETTING = "no successful trial"
SpecialCases = Mapping[str, int]  # how many searches chose each


def rank_searches(
    searches: Sequence[Tuned],
    goal: Goal,
    findings: Sequence[Finding] = (),
    special: Mapping[str, SpecialCases] | None = None,
) -> Standings:
    """Return the standings of all searches on one workload, given their audit and each contender's special cases."""
    contenders = by_label(searches)
    entries = [_enter_contender(contenders[label], goal, (special or {}).get(label, {})) for label in contenders]
    measure = Measure(goal.measure, goal.metric.better, goal.target)
    contest = Contest(measure, entries, findings=[*findings, *audit_evidence(searches, goal)])
    standings = rank(contest, choose_evidence(goal, searches))
    leader, *rivals = standings.places
    rivals = [rival._replace(gap=excuse_special_case(rival.gap, leader, rival)) for rival in rivals]
    return standings._replace(places=[leader, *rivals])


def choose_evidence(goal: Goal, searches: Sequence[Tuned]) -> Evidence[Searches]:
    """Return the statistics for a goal."""
    if goal.target is not None:
        return SearchedTimes(goal)
    return SearchedFinals(goal, max(1, *(len(search.scores) for search in searches)))


def list_scores(searches: Sequence[Tuned], goal: Goal) -> Searches:
    """Return the scores of each search's final runs."""
    return [[score.value for score in search.reported] or [goal.worst] for search in searches]


def find_median_search(searches: Sequence[Tuned], goal: Goal) -> Tuned:
    """Return the search whose setting stands for a contender."""
    ordered = sorted(searches, key=lambda search: goal.worse(goal.value(search.reported), 0.0))
    return ordered[(len(ordered) - 1) // 2]


def _enter_contender(searches: Sequence[Tuned], goal: Goal, special: SpecialCases) -> Entry[Searches]:
    median = find_median_search(searches, goal)
    finals = [score for search in searches for score in search.final]
    reported = [score for search in searches for score in search.reported]
    selection = Selection(
        setting=NO_SETTING if median.chosen is None else str(median.chosen),
        keys=tuple(median.chosen or ()),
        tried=len(median.trials),
        searches=len(searches),
        special_cases=tuple(name for name, count in special.items() if 2 * count > len(searches)),
        included=tuple(median.included),
    )
    return Entry(
        median.label,
        list_scores(searches, goal),
        selection,
        seeds=sum(score.ending != "re-timed" for score in reported),
        final=float(np.mean([score.last for score in finals])) if finals else np.nan,
        has_failed=any(score.unstable or score.ending == "failed" for score in reported),
    )

"""How often the final stage calls a rival behind, if the true gap between two methods is known.

The truth is each method's best setting. One method's times are scaled so that the two truths have a given ratio.
"""

from collections.abc import Mapping, Sequence
from itertools import permutations
from typing import NamedTuple

import numpy as np

from distopt.analysis.goal import Goal, Score
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.tuned import Tuned
from distopt.analysis.verdicts import Verdict
from distopt.metrics.looks import LOOKS
from distopt.records import ACCURACY
from distopt.schema.overrides import NO_OVERRIDES
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.final_stage import add_seeds
from distopt.search.tuning.scoring import Task
from distopt.search.tuning.settings import Settings

GAPS = (1.0, 1.5, 2.0)
GOAL = Goal(ACCURACY, "validation", target=1.0)  # without a budget, which scaled times would exceed


class MeasuredSearches(NamedTuple):
    """The searches of one method, each with runs of its setting on the same new seeds."""

    searches: Sequence[Tuned]
    runs: Sequence[Sequence[Score]]  # by search and seed; they stop once the target has held
    best_s: float
    budget_s: float


def measure_claims(methods: Mapping[str, MeasuredSearches], gap: float, searches: int, draws: int) -> float:
    """Return the share of tunings that call the slower of two methods behind; with a gap of 1, either of them."""
    random = np.random.default_rng(0)
    claims = []
    for fast, slow in [*permutations(methods, 2)] * draws:
        factors = {fast: 1.0, slow: gap * methods[fast].best_s / methods[slow].best_s}
        last = rank_searches(_draw_tuning(methods, factors, searches, random), GOAL).places[1]
        claims.append(last.gap.verdict is Verdict.BEHIND and (gap == 1 or last.name == slow))
    return float(np.mean(claims))


def _draw_tuning(
    methods: Mapping[str, MeasuredSearches], factors: Mapping[str, float], searches: int, random: np.random.Generator
) -> list[Tuned]:
    """Return some searches of each method after the final stage, with paired seeds and scaled times."""
    first = next(iter(methods.values()))
    picks = random.choice(len(first.searches), searches, replace=False)
    seeds = random.integers(len(first.runs[0]), size=(searches, LOOKS[-1]))

    def draw_runs(tuned: Tuned, count: int) -> tuple[Score, ...]:
        runs = methods[tuned.label].runs[picks[tuned.search]]
        drawn = [runs[seed] for seed in seeds[tuned.search, len(tuned.reported) :][:count]]
        return tuple(run._replace(value=factors[tuned.label] * run.value) for run in drawn)

    def extend(calls: Sequence[tuple[Task, Tuned, int]]) -> list[Tuned]:
        return [tuned._replace(added=tuned.added + draw_runs(tuned, count)) for _, tuned, count in calls]

    contest = []
    for label in factors:
        for number, pick in enumerate(picks):
            tuned, budget_s = methods[label].searches[pick]._replace(search=number), methods[label].budget_s
            whole = [
                run._replace(samples=int(run.samples * budget_s / run.time_s)) for run in draw_runs(tuned, LOOKS[0])
            ]
            task = Task(Contender(label, NO_OVERRIDES, {}), Settings(), GOAL)
            contest.append((task, tuned._replace(final=tuple(whole))))
    return add_seeds([contest], extend)[0]

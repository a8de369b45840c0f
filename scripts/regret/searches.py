"""The trials of a search and its final stage, on runs that are already known."""

import math
from collections.abc import Callable, Mapping, Sequence
from functools import cache

import numpy as np
from rich.console import Console

from distopt.analysis.goal import DEADLINE, Goal, Score
from distopt.analysis.standings import Place
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.tuned import Trial, Tuned
from distopt.metrics.looks import LOOKS
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.final_stage import add_seeds
from distopt.search.tuning.scoring import Scorer, Task
from distopt.search.tuning.settings import Settings
from scripts.regret.curves import Curves, snap_to_grid

SEEDS = 24  # from which each search draws its own, so that searches share curves
QUIET = Console(quiet=True)


def draw_seeds(search: int) -> list[int]:
    """Return the seeds of a search, in the order in which it uses them."""
    return [*map(int, np.random.default_rng(search).permutation(SEEDS))]


class CachedScorer(Scorer):
    """Makes no run folders."""

    def __init__(self, task: Task, select_curves: Callable[[Overrides], Curves], network: str) -> None:
        super().__init__(task, QUIET)
        self._select_curves, self._network = select_curves, network
        drawn = iter(draw_seeds(task.search))
        self._replace_seed = cache(lambda _: next(drawn))

    def scores(self, asked: Sequence[Overrides], seeds: range, goal: Goal, part: str) -> list[tuple[Score, ...]]:
        """Look up the runs of some settings with every seed."""
        del goal, part
        return [tuple(self._look_up(setting, seed) for seed in seeds) for setting in asked]

    def note(self, trial: Trial, origin: str) -> None:
        """Keep no journal."""

    def _look_up(self, setting: Overrides, seed: int) -> Score:
        given = self._task.contender.overrides.merge(setting)
        deadline = given.get(DEADLINE, "null")
        limits = math.inf if deadline == "null" else float(deadline), float(given.get("evaluate.start", 0))
        return self._select_curves(setting).score(
            snap_to_grid(setting), self._replace_seed(seed), self._network, *limits
        )


def decide_pair(searches: Mapping[str, Tuned], goal: Goal) -> Place:
    """Return the loser of two searches, by label. Their `final` has the runs of all seeds of the final stage."""

    def extend(calls: Sequence[tuple[Task, Tuned, int]]) -> list[Tuned]:
        added = [searches[tuned.label].final[LOOKS[0] : len(tuned.reported) + count] for _, tuned, count in calls]
        return [tuned._replace(added=own) for (_, tuned, _), own in zip(calls, added, strict=True)]

    contest = []
    for label, tuned in searches.items():
        task = Task(Contender(label, NO_OVERRIDES, {}), Settings(), goal)
        contest.append((task, tuned._replace(label=label, final=tuned.final[: LOOKS[0]])))
    return rank_searches(add_seeds([contest], extend)[0], goal).places[1]

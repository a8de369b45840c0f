"""The searches of `distopt tune`, with their runs looked up in cached curves."""

import math
from collections.abc import Callable, Iterator, Sequence
from functools import cache

import numpy as np
from rich.console import Console

from distopt.analysis.goal import DEADLINE, Goal, Score
from distopt.analysis.tuning.tuned import Trial, Tuned, ranked
from distopt.records import ACCURACY
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.proposals import Proposer
from distopt.search.tuning.scoring import Scorer, Task
from distopt.search.tuning.search import Search
from distopt.search.tuning.settings import COORDINATE, Settings
from distopt.search.tuning.starts import build_domain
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


def make_searches(curves: Curves, network: str, method: str, trials: int, searches: int) -> Iterator[Tuned]:
    """Yield each search with its choice. It tries no special case, like that of a method which declares none."""
    problem = curves.problem
    (contender,) = build_contenders(Overrides.parse(f"optimizer={method} {problem.overrides} {problem.spaces}"))
    is_valid = cache(lambda pair: contender.accepts(dict([pair])))  # these methods check each value by itself
    domain = build_domain(contender)._replace(accepts=lambda setting: all(map(is_valid, setting.items())))
    goal = Goal(ACCURACY, "validation", problem.target, problem.seconds, problem.seconds, equal=True)
    settings = Settings(trials=trials, sampler=COORDINATE)
    for number in range(searches):
        task = Task(contender, settings, goal, number)
        search = Search(task, QUIET, scorer=CachedScorer(task, lambda _: curves, network))
        search.follow(Proposer(domain, goal, search.trials).propose(settings.restarts, number))
        chosen = search.select() or ranked(search.trials.values(), goal)[0].setting
        yield search.tuned._replace(chosen=chosen)

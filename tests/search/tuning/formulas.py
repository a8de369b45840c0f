"""Real searches on runs that a formula gives."""

from functools import cache

from rich.console import Console

from distopt.analysis.goal import DEADLINE
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from distopt.search.tuning.proposals import Proposer
from distopt.search.tuning.search import Search, Task
from distopt.search.tuning.settings import COORDINATE, Settings
from distopt.search.tuning.starts import build_domain
from tests.search.tuning.made_up import TIME


class FormulaScorer:
    """Scores a setting and a seed by a function, and remembers the runs and the origins of the trials."""

    def __init__(self, formula):
        self.formula, self.runs, self.origins = formula, [], {}

    def scores(self, asked, seeds, goal, part):
        return [tuple(self._score(each, seed, goal) for seed in seeds) for each in asked]

    def _score(self, overrides, seed, goal):
        setting = overrides.without("stop", "evaluate")
        self.runs.append((setting, seed))
        score, deadline = self.formula(setting, seed), overrides.get(DEADLINE, "null")
        if deadline != "null" and score.ending == "scored" and score.value > float(deadline):
            return score._replace(value=goal.worst, ending="pruned")
        return score

    def list_seeds(self, setting):
        return [seed for tried, seed in self.runs if tried == setting]

    def note(self, trial, origin):
        self.origins[trial.setting] = origin

    log = count_trials = lambda *_: None


@cache
def build_contender(overrides):
    (contender,) = build_contenders(Overrides.parse(f"launcher=sim {overrides}"))
    return contender


def is_valid(setting):
    """Faster than composing a configuration."""
    shares = [float(value) for key, value in setting.items() if key.endswith(("momentum", "b1"))]
    return int(setting.get("optimizer.window", 1)) >= 1 and all(share < 1 for share in shares)


@cache
def domain_of(overrides, *, is_whole=False):
    """Unless it is whole, it lacks a second start, and the momentum at the workers."""
    contender = build_contender(overrides)
    contender = contender if is_whole else contender.limit_momenta(at_server=True, at_workers=False)
    return build_domain(contender)._replace(accepts=is_valid)


def open_search(formula, goal=TIME, found=None, overrides="optimizer=agn", slack=1.25, **settings):
    scorer = FormulaScorer(formula)
    task = Task(build_contender(overrides), Settings(sampler=COORDINATE, **settings), goal)
    return Search(task, Console(quiet=True), found, slack, scorer), scorer


def run_search(domain, formula, goal=TIME, restarts=1, seed=0, **settings):
    search, scorer = open_search(formula, goal, **settings)
    search.follow(Proposer(domain, goal, search).propose(restarts, seed))
    return search, scorer

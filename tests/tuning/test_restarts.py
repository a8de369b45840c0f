"""Restarts of the coordinate search, on times that a formula gives."""

from math import log2

import pytest
from rich.console import Console

from distopt.tuning.contenders import as_point, contenders
from distopt.tuning.search import Search, Task
from distopt.tuning.settings import Settings
from tests.tuning.made_up import TIME, score


def refined(tmp_path, seconds, sampled, **settings):
    """Return the least time after a refinement, and the number of trials."""

    class Formula(Search):
        def _race(self, asked, deadline):
            return [(score(seconds(as_point(words))),) for words in asked]

    (contender,) = contenders(["optimizer=averaging", "launcher=sim", f"output={tmp_path}"])
    search = Formula(Task(contender, Settings(sampler="coordinate", **settings), TIME), Console(quiet=True))
    search.attempt([tuple(each.split()) for each in sampled], "sampled")
    search.refine()
    return min(trial.scores[0].value for trial in search.trials.values()), len(search.trials)


def distance(point, window, rate):
    return abs(log2(int(point["optimizer.window"]) / window)) + abs(log2(float(point["local.learning_rate"]) / rate))


@pytest.mark.parametrize(("restarts", "least"), [(0, 3), (1, 1), (5, 1)])
def test_a_restart_finds_the_better_of_two_optima(tmp_path, restarts, least):
    def seconds(point):
        return min(3 + distance(point, 1, 0.001), 1 + 3 * distance(point, 32, 0.016))

    sampled = ["optimizer.window=1 local.learning_rate=0.001", "optimizer.window=16 local.learning_rate=0.008"]
    found, trials = refined(tmp_path, seconds, sampled, restarts=restarts, trials=20)
    assert (found, trials) == (pytest.approx(least), 20)


@pytest.mark.parametrize(("restarts", "least"), [(0, 3), (1, 1)])
def test_the_other_inner_optimizer_is_tuned_although_its_sample_ranks_last(tmp_path, restarts, least):
    def seconds(point):
        return 1 + 2 * distance(point, 4, 0.4) if "local" in point else 3 + distance(point, 4, 0.001)

    rates = ["local.learning_rate=0.001", "local.learning_rate=0.002", "local=sgd local.learning_rate=0.1"]
    found, _ = refined(tmp_path, seconds, [f"optimizer.window=4 {each}" for each in rates], restarts=restarts, trials=8)
    assert found == pytest.approx(least)

"""The plain training loop computes distopt's methods, and its cached curves are scored as trials are."""

import math

import jax
import numpy as np
import pytest

from scripts.regret import finals
from scripts.regret.curves import PROBLEMS, Curves, snap_to_grid
from scripts.regret.errors import MeasuredSearches, measure_claims
from scripts.regret.searches import make_searches
from scripts.tools import plain_training as plain
from scripts.tools.plain_training import Hyperparameters
from tests.search.tuning.made_up import score, search


@pytest.mark.parametrize("is_synchronous", [False, True])
def test_rounds_of_one_step_are_nesterovs_method_or_gradient_descent(is_synchronous):
    samples = np.random.default_rng(0).normal(size=(8, 3)).astype(np.float32), np.arange(8) % 2
    batches = plain.draw_batches(0, np.split(np.arange(8), 2), steps=3, batch_size=4)
    ((matrix, bias),) = weights = plain.draw_weights(0, (3, 2))
    method = plain.Method(is_synchronous, has_adam=False)
    setting = Hyperparameters(1, 0.1) if is_synchronous else Hyperparameters(1, 0.1, 0.7, 0.5)
    state = plain.start_run(method, weights, 2)
    features, expected, velocity = np.c_[samples[0], np.ones(8)], np.vstack([matrix, bias]), 0
    for _ in range(3):
        state = plain.train_round(method, setting, state, samples, batches)
        odds = np.exp(features @ expected)
        gradient = features.T @ (odds / odds.sum(1, keepdims=True) - np.eye(2)[samples[1]]) / 8
        velocity = setting.momentum * velocity + gradient
        expected = expected - setting.rate * setting.outer_rate * (gradient + setting.momentum * velocity)
    np.testing.assert_allclose(np.vstack(jax.tree.leaves(state.center)), expected, atol=1e-5)


def test_a_search_runs_on_cached_curves_and_writes_no_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    curves = Curves(PROBLEMS["digits"], tmp_path / "curves.json")
    (found,) = make_searches(curves, "wan", "averaging", trials=3, searches=1)
    chosen = snap_to_grid(found.chosen)
    assert chosen == snap_to_grid({"optimizer.window": 8, "local.learning_rate": 0.016})
    assert not list(tmp_path.iterdir())
    assert curves.score(chosen, 99, "wan", deadline=0.1)[:2] == (math.inf, "pruned")
    extended = curves.score(chosen, 99, "wan")
    assert extended[:3] == Curves(PROBLEMS["digits"], tmp_path / "curves.json").score(chosen, 99, "wan")[:3]


@pytest.mark.parametrize(("regret", "claims"), [(1, [0, 1]), (1.5, [1, 0.5])])
def test_claims_are_counted_against_the_scaled_truth(regret, claims):
    def measure(label, best_s, regret):
        runs = [score(best_s * regret * factor) for factor in np.linspace(0.98, 1.02, 8)]
        return MeasuredSearches([search(label, 1, final=(), samples=10**6)], [runs], best_s, 100)

    methods = {"a": measure("a", 1, 1), "b": measure("b", 7, regret)}
    assert [measure_claims(methods, gap, searches=1, draws=2) for gap in (1, 1.5)] == claims


def test_copies_on_a_quadratic_are_seldom_behind_and_a_collapsing_one_is_never_level():
    _, problem = next(finals.list_problems())
    copies = list(finals.search_copies(problem, trials=30, count=3))
    assert len({copy.final[0].value for copy in copies}) == 3, "their units differ"
    equal, *_, collapsing = finals.measure_errors(copies, problem.goal, draws=10)
    assert equal["behind"] <= 0.1
    assert collapsing["level"] == 0

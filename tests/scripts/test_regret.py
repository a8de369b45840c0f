"""The plain training loop computes distopt's methods, and its cached curves are scored as trials are."""

import math

import jax
import numpy as np
import pytest

from scripts.regret import finals, rates
from scripts.regret.curves import Curves, Problem, snap_to_grid
from scripts.tools import plain_training as plain
from scripts.tools.plain_training import Hyperparameters
from tests.search.tuning.made_up import TIME, search


@pytest.mark.slow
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


@pytest.mark.slow
def test_a_cached_curve_is_pruned_and_then_extended(tmp_path):
    problem = Problem("workers=8 local=adam model.hidden=[64]", 0.95, 4.0, 0.008)
    curves = Curves(problem, tmp_path / "curves.json")
    chosen = snap_to_grid({"optimizer.window": 8, "local.learning_rate": 0.016})
    assert curves.score(chosen, 99, "wan", deadline=0.1)[:2] == (math.inf, "pruned")
    extended = curves.score(chosen, 99, "wan")
    assert extended[:3] == Curves(problem, tmp_path / "curves.json").score(chosen, 99, "wan")[:3]


@pytest.mark.slow
def test_copies_on_a_quadratic_are_seldom_behind_and_a_collapsing_one_is_never_level():
    _, problem = next(finals.list_problems())
    copies = list(finals.search_copies(problem, trials=30, count=3))
    assert len({copy.final[0].value for copy in copies}) == 3, "their units differ"
    equal, *_, collapsing = finals.measure_errors(copies, problem.goal, draws=10)
    assert equal["behind"] <= 0.1
    assert collapsing["level"] == 0


def test_rates_count_the_verdicts_on_searches_with_known_times():
    def make_search(seconds):
        return search("", *(seconds * (1 + seed / 100) for seed in range(rates.SEEDS)), samples=10**6)

    searches = {
        "diloco": [make_search(1.0)],
        "adag": [make_search(5.0), make_search(10.0)],
        "diloco_high": [make_search(1.1), make_search(1.1), make_search(1.1), make_search(3.0)],
    }
    assert [row["regret"] for row in rates.list_regrets(searches, TIME)] == pytest.approx([1, 1, 2, 1.1, 1.1, 1.1, 3])
    # Where ADAG should be 1.5 times as fast, its bad search is 1.33 times as slow.
    assert [row["share"] for row in rates.measure_rates(searches, TIME, draws=1)] == [0.5, 0.75, 0.25, 0.25]

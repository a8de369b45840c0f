"""The plain training loop computes distopt's methods, and its cached curves are scored as trials are."""

import math

import jax
import numpy as np
import pytest

from distopt.search.tuning.scoring import Task
from scripts.regret import final_values, finals, rates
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


def build_regression():
    features = np.random.default_rng(0).normal(size=(64, 3)).astype(np.float32)
    samples = jax.device_put((features, features @ np.float32([1, -2, 3]) + np.cos(np.arange(64, dtype=np.float32))))

    def compute_loss(weights, batch):
        return ((batch[0] @ weights - batch[1]) ** 2).mean()

    halves = dict.fromkeys(["validation", "test"], samples)
    return final_values.Problem(lambda _: np.zeros(3, np.float32), compute_loss, samples, halves, np.arange(64), 80, 8)


@pytest.mark.slow
def test_diloco_with_one_worker_and_a_plain_outer_step_is_synchronous_sgd():
    runs, setting = final_values.Runs(build_regression()), {"local.learning_rate": 0.1}
    plain_outer = {"optimizer.learning_rate": 1, "optimizer.momentum": 0}
    expected = runs.read_curve(0, setting, 0, "test")
    assert runs.read_curve(1, setting | plain_outer, 0, "test") == pytest.approx(expected, rel=1e-4)
    assert expected[-1] < 0.1 * expected[0]
    assert runs.read_curve(1, setting, 0, "test")[1:] != pytest.approx(expected[1:], rel=1e-2)


@pytest.mark.slow
def test_rates_of_final_values_count_the_verdicts_on_searches_with_known_losses():
    def make_search(loss):
        losses = [loss * (1 + seed / 10_000) for seed in range(len(finals.MEASURING))]
        return Task(finals.build_contender(False), finals.SETTINGS, finals.GOAL), search("", *losses)

    searches = {"synchronous": [make_search(2.0)], "diloco 2": [make_search(3.0), make_search(3.3)]}
    searches["synchronous, high rate"] = [make_search(2.0)] * 3 + [make_search(2.5)]
    found = finals.measure_rates(searches, {0: [2.0], 2: [3.0]})
    assert found == {"equals behind": 0.5, "copy behind": 0.25, "gap found": 0.75, "gap reversed": 0.25}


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

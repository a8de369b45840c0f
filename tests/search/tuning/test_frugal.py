"""A search for a final value finds its setting with few whole runs, on losses that a formula gives."""

from math import inf, log

import numpy as np
import pytest

from distopt.analysis.goal import DEADLINE
from distopt.metrics.convergence import Curve
from distopt.records import LOSS
from distopt.schema.overrides import Overrides
from distopt.search.tuning.proposals import Proposer
from distopt.search.tuning.refine import RATE
from distopt.search.tuning.settings import read_settings
from tests.search.tuning.formulas import domain_of, open_search, run_search
from tests.search.tuning.made_up import FINAL, score

GOAL = FINAL._replace(metric=LOSS)
DILOCO = "optimizer=diloco optimizer.window=20"
SYNCHRONOUS = "optimizer=synchronous optimizer.window=1"
OUTER, MOMENTUM = "optimizer.learning_rate", "optimizer.momentum"
DEFAULTS = {"trials": 20, "seeds": 1}


def score_loss(value, first=5.0):
    return score(value, value, first=first)


def compute_ridge(setting, outer_unit=1.0):
    """The best loss is 2, at the rate 0.016, the outer rate 0.35 and the momentum 0.8."""
    rate, outer = log(float(setting[RATE]) / 0.016), log(outer_unit * float(setting[OUTER]) / 0.35)
    memory = log(0.2 / (1 - float(setting[MOMENTUM])))
    short_steps = 0.3 - 0.3 * np.exp(-(rate**2) / 4)  # flat where only the product counts
    return 2 + 0.1 * (rate + outer + memory) ** 2 + 0.05 * memory**2 + (short_steps if rate < 0 else 0.2 * rate**2)


@pytest.mark.parametrize("outer_unit", [1, 30, 1 / 30])
def test_the_outer_settings_are_found_within_the_default_trials(outer_unit):
    domain = domain_of(DILOCO)
    search, _ = run_search(domain, lambda each, _: score_loss(compute_ridge(each, outer_unit)), GOAL, **DEFAULTS)
    assert compute_ridge(search.choice, outer_unit) < 2.03


def test_a_search_from_a_neighbour_makes_no_long_strides():
    start = Overrides({OUTER: 0.7, MOMENTUM: 0.8, RATE: 0.008}).sort()
    search, _ = open_search(lambda each, _: score_loss(compute_ridge(each)), GOAL, trials=10, seeds=1)
    search.follow(Proposer(domain_of(DILOCO).start_from(start), GOAL, search).propose(1, 0))
    assert next(iter(search.trials)) == start
    assert all(0.004 <= float(setting[RATE]) <= 0.033 for setting in search.trials)
    assert compute_ridge(search.choice) < compute_ridge(start)


def test_a_scan_ends_between_clearly_worse_neighbours_however_little_is_learnt():
    def score_clicks(setting, _):
        return score_loss(0.66 + 0.005 * log(float(setting[RATE]) / 0.004) ** 2, first=0.69)

    search, _ = run_search(domain_of(SYNCHRONOUS), score_clicks, GOAL, **DEFAULTS)
    assert all(0.00025 <= float(setting[RATE]) <= 0.016 for setting in search.trials)


def test_a_plateau_of_too_high_rates_is_left_although_it_beats_the_untrained_model():
    def score_unigram(setting, _):
        rate = float(setting[RATE])
        return score_loss(3 + 0.1 * (rate != 0.001) if rate > 1e-4 else 2 + 0.1 * abs(log(rate / 3e-5)))

    search, _ = run_search(domain_of(SYNCHRONOUS), score_unigram, GOAL, **DEFAULTS)
    assert float(search.choice[RATE]) == pytest.approx(3e-5, rel=0.2)


def test_one_hopeless_trial_does_not_hide_the_lower_rates():
    def score_chaos(setting, _):
        rate = float(setting[RATE])
        if rate < 1e-4:
            return score_loss(2 + 0.1 * abs(log(rate / 3e-5)))
        return score_loss(inf if rate < 5e-4 else 3 + 0.1 * (rate != 0.001))

    search, _ = run_search(domain_of(SYNCHRONOUS), score_chaos, GOAL, **DEFAULTS)
    assert float(search.choice[RATE]) < 1e-4


def test_the_second_start_is_found_if_it_wins_only_at_lower_rates():
    def score_clipping(setting, _):
        rate = float(setting[RATE])
        if "local.clip_norm" in setting:
            return score_loss(1.5 + 0.3 * log(rate / 0.004) ** 2)
        return score_loss(2 + 0.05 * log(rate / 0.064) ** 2)

    search, _ = run_search(domain_of(SYNCHRONOUS, is_whole=True), score_clipping, GOAL, **DEFAULTS)
    assert score_clipping(search.choice, 0).value < 1.6


@pytest.mark.parametrize(
    ("runner_up", "second_seeds", "repeated", "chosen"),
    [
        (2.5, {}, [], "1"),
        (2.02, {"1": 2.01}, ["1"], "1"),
        (2.02, {"1": 2.1, "2": 2.0}, ["1", "2"], "2"),
        (2.02, {"1": 2.1, "2": 2.2}, ["1", "2"], "1"),
        (2.1, {"1": inf, "2": 2.1}, ["1", "2"], "2"),
    ],
)
def test_only_trials_within_the_noise_of_the_seeds_get_a_second_one(runner_up, second_seeds, repeated, chosen):
    def score_setting(setting, seed):
        return score_loss(second_seeds[setting[RATE]] if seed else {"1": 2.0, "2": runner_up, "3": 3.0}[setting[RATE]])

    search, scorer = open_search(score_setting, GOAL, **DEFAULTS)
    search.attempt([Overrides({RATE: rate}) for rate in "123"], "listed")
    assert search.select(domain_of(SYNCHRONOUS))[RATE] == chosen
    assert [setting[RATE] for setting, seed in scorer.runs if seed] == repeated


def test_a_search_never_makes_more_runs_than_it_announces():
    settings, _ = read_settings(Overrides({"final_seeds": 1}))
    domain, counts = domain_of(DILOCO), []
    for random in map(np.random.default_rng, range(8)):
        noisy = lambda *_, random=random: score_loss(2 + 0.05 * random.random())  # noqa: E731
        search, scorer = run_search(domain, noisy, GOAL, **DEFAULTS, final_seeds=1)
        search.attempt([Overrides({OUTER: 1, MOMENTUM: 0, RATE: 0.5})], "special case")
        search.report(search.select(domain))
        counts.append(len(scorer.runs))
    assert max(counts) == settings.runs


def test_a_trial_is_hopeless_far_behind_the_leader_after_half_its_time():
    times = np.array([0, 10, 20, 30, 40.0])
    stop = GOAL.stop_hopeless(Curve(times, np.array([5, 3, 2.5, 2.2, 2.0])))
    assert (float(stop["stop.target"]), float(stop[DEADLINE])) == (2.5 + 0.5 + 0.3, 19.6)
    accuracy = FINAL.stop_hopeless(Curve(times, np.array([0.1, 0.5, 0.7, 0.8, 0.9])))
    assert float(accuracy["stop.target"]) == pytest.approx(0.7 - 0.2 - 0.08)
    assert not GOAL.stop_hopeless(Curve(times[[0, -1]], np.array([5, 2.0])))

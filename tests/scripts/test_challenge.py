"""The random search that challenges published settings, on times that a formula gives."""

import math
from random import Random

import pytest

from distopt.advice.benchmark.definition import read_benchmark
from distopt.config import validate
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from scripts.tools import challenge
from scripts.tools.challenge import DIMENSIONS, Defender, Timed, Trial

RATE, B1, MOMENTUM, WINDOW = "local.learning_rate", "local.b1", "optimizer.momentum", "optimizer.window"
STUCK = Overrides({RATE: 0.01, B1: 0.9, MOMENTUM: 0, WINDOW: 4})
BEST = Overrides({RATE: 0.01, B1: 0, MOMENTUM: 0.95, WINDOW: 4})


def compute_time(setting):
    """Two momenta in a row are unstable, and the server's gains more: no single change improves on `STUCK`."""
    rate, b1, momentum, window = (float(setting[key]) for key in (RATE, B1, MOMENTUM, WINDOW))
    detuning = 1 + 0.2 * math.log(rate / 0.01) ** 2 + 0.1 * math.log(window / 4) ** 2
    return detuning * (1 + 8 * b1 * momentum) / (1 + 0.2 * b1 + 1.5 * momentum)


def make_defender(setting, noise=0.0, runs=None):
    def measure(setting, number, limits):
        time = compute_time(setting) * math.exp(Random(f"{setting} {number}").gauss(0, noise))
        if runs is not None:
            runs.append((setting, number, limits["only"]))
        return {"only": time if time <= limits["only"] else math.inf}

    def read_values(setting):
        return {key: float(value) for key, value in setting.items()} if float(setting[RATE]) < 0.05 else None

    return Defender({"only": Timed(setting, compute_time(setting))}, read_values, measure, 16)


def find_gain(defender, seed):
    challengers = challenge.choose_challengers(defender.published, challenge.run_challenge(defender, 100, seed))
    return max((defender.published["only"].time / compute_time(setting) for setting in challengers), default=1)


@pytest.mark.slow
def test_it_finds_a_gain_that_needs_two_changes_at_once_in_spite_of_noise():
    gains = [find_gain(make_defender(STUCK, noise=0.15), str(seed)) for seed in range(10)]
    assert sum(gain >= challenge.REPLACES for gain in gains) >= 9


def test_the_best_setting_gets_no_challenger():
    assert find_gain(make_defender(BEST), "0") == 1


def test_trials_are_valid_different_and_repeatable_and_no_two_runs_share_a_seed():
    runs = []
    trials = challenge.run_challenge(make_defender(STUCK, 0.1, runs), 50, "a", [BEST])
    assert trials == challenge.run_challenge(make_defender(STUCK, 0.1), 50, "a", [BEST])
    assert trials[0].setting == BEST
    assert len({trial.setting for trial in trials}) == 51
    assert all(float(trial.setting[RATE]) < 0.05 for trial in trials)
    assert {trial.setting[WINDOW] for trial in trials} <= {"1", "2", "4", "8", "16"}
    assert [number for _, number, _ in runs] == [*range(sum(trial.runs for trial in trials))]


def test_a_trial_must_beat_the_fastest_so_far_and_a_leader_gets_more_seeds_and_time():
    runs = []
    leader, follower = challenge.run_challenge(make_defender(STUCK, runs=runs), 0, "a", [BEST, STUCK])
    assert (leader.runs, follower.runs, follower.times) == (3, 1, {"only": math.inf})
    stuck, best = compute_time(STUCK), compute_time(BEST)
    assert [limit for *_, limit in runs] == pytest.approx([stuck, 1.5 * stuck, 1.5 * stuck, best])


def test_a_lucky_first_run_is_averaged_with_the_next():
    defender = make_defender(STUCK)._replace(
        published={"only": Timed(STUCK, 1.0)}, measure=lambda setting, number, limits: {"only": [0.9, 1.4][number]}
    )
    (trial,) = challenge.run_challenge(defender, 0, "a", [BEST])
    assert (trial.runs, trial.times["only"]) == (2, pytest.approx(math.sqrt(0.9 * 1.4)))


def test_each_condition_has_its_own_challenger_if_that_is_promising():
    published = dict.fromkeys("abc", Timed(STUCK, 1.0))
    trials = [
        Trial(BEST, 3, {"a": 0.5, "b": 0.8, "c": 2.0}),
        Trial(STUCK, 3, {"b": 0.7}),
        Trial(Overrides(), 3, {"c": 0.95}),
    ]
    assert challenge.choose_challengers(published, trials) == [BEST, STUCK]
    assert challenge.choose_challengers(published, []) == []


@pytest.mark.slow
@pytest.mark.parametrize("method", read_benchmark().optimizers, ids=str)
def test_every_hyperparameter_of_a_baseline_is_drawn(method):
    (contender,) = build_contenders(method)
    of_exchange = {"optimizer.placement", "optimizer.overlap"}  # which the paces of a window do not allow for
    for variant in (contender, *contender.variants):
        values = challenge.read_hyperparameters(validate(variant.config()))
        assert values.keys() - DIMENSIONS.keys() <= of_exchange | method.keys()
        random = Random(0)
        drawn = {key for _ in range(200) for key in challenge.draw_changes(values, 1.0, 256, random)}
        assert drawn == values.keys() & DIMENSIONS.keys()


def test_a_method_borrows_a_winner_whole_and_with_its_own_tuned_values():
    short, long = STUCK.merge({WINDOW: 1}), STUCK.merge({WINDOW: 16, RATE: 0.02})
    defender = Defender(
        {"fast": Timed(short, 1.0), "slow": Timed(long, 1.0)},
        lambda setting: dict.fromkeys([*STUCK, "local.b2"]) if float(setting[RATE]) < 0.05 else None,
        None,
        16,
    )
    winner = Overrides({WINDOW: 8, RATE: 0.03, "local.b2": 0.9, "optimizer.gamma": 0.1})
    untuned = long.merge({WINDOW: 8, "local.b2": 0.9}).sort()
    assert challenge.borrow_settings(defender, [winner, winner]) == [untuned.merge({RATE: 0.03}).sort(), untuned]
    assert challenge.borrow_settings(defender, [winner.merge({RATE: 0.1})]) == [untuned], "only valid settings"
    assert challenge.borrow_settings(defender, [short]) == [], "nothing that is published"

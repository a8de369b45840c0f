"""A search finds the step size, whatever its name and its default, for every kind of goal."""

from math import exp, inf, log, nan

import pytest

from distopt.config.spaces import Range
from distopt.records import ACCURACY, LOSS
from distopt.schema.overrides import Overrides
from distopt.search.tuning.proposals import Proposer
from distopt.search.tuning.refine import RATE
from distopt.search.tuning.starts import WINDOW, Domain
from tests.search.tuning.formulas import is_valid, open_search, run_search
from tests.search.tuning.made_up import FINAL, TIME, score

GOALS = {"time": TIME, "bytes": TIME._replace(axis="bytes"), "final": FINAL}
GATE = "optimizer.decay_rate"  # named like a step size, and none


def build_domain(key, default, *, is_linear=False):
    """Return that of a server which normalizes its commits."""
    dimension = Range(0, 2 * default) if is_linear else Range(default / 10, default * 10, log=True)
    space = {RATE: Range(1e-4, 1e-2, log=True), GATE: Range(0.01, 1, log=True), key: dimension}
    defaults = [Overrides({RATE: 0.001, GATE: 0.1, key: f"{default:g}"}).sort()]
    return Domain(defaults, defaults, {None: space}, is_valid)


def score_step(step, goal):
    """The best step is 1. Beyond a factor of 20, a run ends untrained, at a value that says nothing."""
    distance = abs(log(step)) if step else inf
    if step > 3000:
        return score(goal.worst, nan, ending="failed")
    last = 0.1 + 0.8 * exp(-distance / 2) if distance < log(20) else 0.1 + 0.01 * (round(step * 7919e6) % 3)
    if goal.target is None:
        return score(last, last)
    return score(10 * exp(distance) if distance < log(2.5) else inf, last)


@pytest.mark.parametrize("goal", GOALS)
@pytest.mark.parametrize("default", [0.001, 0.03, 30, 1000, 5000])
@pytest.mark.parametrize("key", ["optimizer.learning_rate", "optimizer.gain"])
def test_a_far_default_ends_at_the_best_step(key, default, goal):
    goal = GOALS[goal]
    search, _ = run_search(build_domain(key, default), lambda each, _: score_step(float(each[key]), goal), goal)
    assert float(search.choice[key]) == pytest.approx(1, rel=0.1)


@pytest.mark.parametrize("default", [0.01, 100])
@pytest.mark.parametrize("key", ["optimizer.lr", "optimizer.gain"])
def test_a_step_size_with_a_linear_range_is_found_too(key, default):
    domain = build_domain(key, default, is_linear=True)
    search, _ = run_search(domain, lambda each, _: score_step(float(each[key]), TIME))
    assert float(search.choice[key]) == pytest.approx(1, rel=0.1)


def test_a_search_that_only_misses_has_scanned_every_number_both_ways():
    domain = build_domain("optimizer.gain", 1)
    search, scorer = run_search(domain, lambda *_: score(inf, 0.5))
    assert search.choice is None
    for key, default in domain.defaults[0].items():
        factors = [float(setting[key]) / float(default) for setting in search.trials]
        assert (min(factors), max(factors)) == pytest.approx((1 / 256, 256), rel=0.02)
    assert len(scorer.runs) == len(search.trials), "a miss gets no second seed"


def test_nothing_is_scanned_once_a_trial_holds_the_target_or_above_a_divergence():
    domain = build_domain("optimizer.gain", 1)
    _, scorer = run_search(domain, lambda each, _: score_step(float(each["optimizer.gain"]), TIME))
    assert "scan" not in scorer.origins.values()
    search, _ = run_search(domain, lambda *_: score(inf, nan, ending="failed"), trials=20)
    assert max(float(setting[RATE]) for setting in search.trials) == 0.004


@pytest.mark.parametrize(("inner_power", "expected"), [(0.02, "optimizer.lr"), (1, RATE)])
def test_the_step_size_is_the_inner_rate_unless_the_server_normalizes(inner_power, expected):
    def score_setting(setting, _):
        step = float(setting["optimizer.lr"]) * (float(setting[RATE]) / 0.001) ** inner_power
        return score_step(step, TIME)

    search, _ = open_search(score_setting, trials=20)
    proposer = Proposer(build_domain("optimizer.lr", 1), TIME, search)
    search.follow(proposer.propose(1, 0))
    assert proposer.step_size == expected


def test_a_target_that_only_holds_between_two_strides_is_found_before_other_numbers_are_scanned():
    def score_setting(setting, _):
        return score(10, 0.9) if setting[RATE] == "0.0005" else score(inf, 0.5)

    search, _ = run_search(build_domain("optimizer.gain", 1), score_setting, trials=11)
    assert search.choice[RATE] == "0.0005"


@pytest.mark.parametrize("power", [0.5, -0.5])
def test_a_shorter_window_is_found_whether_the_outer_step_must_fall_or_rise_with_it(power):
    """Shorter windows are faster, but only in a narrow valley of the step size."""

    def score_setting(setting, _):
        window = float(setting[WINDOW]) / 16
        distance = abs(log(float(setting["optimizer.gain"]) / window**power))
        return score(10 * window**0.2 * exp(3 * distance), 0.9 - 0.01 * distance)

    space = {RATE: Range(1e-4, 1e-2, log=True), "optimizer.gain": Range(0.1, 10, log=True)}
    space[WINDOW] = Range(1, 64, log=True, whole=True)
    defaults = [Overrides({RATE: 0.001, "optimizer.gain": 1, WINDOW: 16}).sort()]
    search, _ = run_search(Domain(defaults, defaults, {None: space}, is_valid), score_setting)
    assert search.choice[WINDOW] == "1"
    assert float(search.choice["optimizer.gain"]) == pytest.approx(16**-power, rel=0.1)


@pytest.mark.parametrize(
    ("metric", "first", "best", "is_scanned"),
    [(LOSS, 3.1, 2.4, False), (LOSS, 3.1, 3.09, True), (ACCURACY, 0.8, 0.9, False), (ACCURACY, 0.1, 0.13, True)],
    ids=["language model", "untrained loss", "imbalanced classes", "chance"],
)
def test_final_values_are_scanned_only_while_nothing_learns(metric, first, best, is_scanned):
    def score_setting(setting, _):
        last = first + (best - first) * exp(-abs(log(float(setting["optimizer.gain"]))))
        return score(last, last, first=first)

    _, scorer = run_search(build_domain("optimizer.gain", 1), score_setting, FINAL._replace(metric=metric))
    assert ("scan" in scorer.origins.values()) == is_scanned

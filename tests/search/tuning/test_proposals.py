"""The settings that a coordinate search proposes, on times that a formula gives."""

from math import inf, log, log2

import pytest

from distopt.config.spaces import Choices, Range
from distopt.schema.overrides import Overrides
from distopt.search.tuning.edges import list_edges
from distopt.search.tuning.proposals import Proposer
from distopt.search.tuning.refine import RATE
from distopt.search.tuning.starts import WINDOW, find_nearest
from tests.search.tuning.formulas import domain_of, open_search, run_search
from tests.search.tuning.made_up import TIME, score

MOMENTUM = "optimizer.momentum"
WINDOWS = f"{WINDOW}=4,32,1,16,2,8"


def search(overrides, seconds, trials=30, restarts=1, seed=0, *, is_whole=False, **changes):
    """Return the origin of each setting, in the order of the trials. An infinite time is a divergence."""

    def score_setting(setting, _):
        return score(seconds(setting), ending="failed" if seconds(setting) == inf else "scored")

    domain = domain_of(overrides, is_whole=is_whole)._replace(**changes)
    return run_search(domain, score_setting, TIME, restarts, seed, trials=trials, seeds=1, slack=1e9)[1].origins


def select(origins, *wanted):
    return [setting for setting, origin in origins.items() if origin in wanted]


def rates(settings):
    return [float(setting[RATE]) for setting in settings]


def distance(setting, window, rate):
    return abs(log2(int(setting[WINDOW]) / window)) + abs(log2(float(setting[RATE]) / rate))


def far(setting):
    return 1 + distance(setting, 64, 0.064)


@pytest.mark.parametrize(
    ("dimension", "default", "nearest"),
    [
        (Choices(("32", "1", "16")), 20, "16"),
        (Choices(("1e-5", "0.003")), 0.001, "0.003"),
        (Choices(("0", "0.5", "0.8")), 0.9, "0.8"),
        (Choices(("2", "null")), None, "null"),
        (Choices(("0.01", "1e-3")), 0.001, "1e-3"),
        (Choices(("reset", "other")), "keep", "reset"),
        (Range(0.01, 1, log=True), 0.001, "0.01"),
        (Range(0.01, 1, log=True), None, "0.1"),
    ],
)
def test_the_nearest_value_stands_for_a_default(dimension, default, nearest):
    assert find_nearest(dimension, default) == nearest


@pytest.mark.slow
def test_listed_numbers_are_ordered():
    origins = search(f"optimizer=agn {WINDOWS}", lambda s: 1 + distance(s, 1, 0.001), is_asynchronous=False)
    windows = [setting[WINDOW] for setting in select(origins, "defaults", "bracket", "stride")]
    assert list(dict.fromkeys(windows)) == ["8", "2", "1"]
    assert {setting[WINDOW] for setting in select(origins, "refined")[:5]} <= {"1", "2"}


@pytest.mark.slow
def test_trials_that_are_left_try_the_rest_of_a_list():
    listed = f"optimizer=agn {RATE}=0.1 {WINDOW}=range(1,30)"
    assert len(search(listed, lambda _: 1, trials=99)) == 29


@pytest.mark.slow
def test_unstable_defaults_do_not_keep_the_search_at_tiny_rates():
    def seconds(setting):
        """Less momentum is slower at an equal rate, and allows a far higher one."""
        rate, damping = float(setting[RATE]), 1 - float(setting[MOMENTUM])
        return inf if rate > 0.04 * damping**2 else damping / rate

    origins = search(f"optimizer=diloco {WINDOW}=2 optimizer.learning_rate=1", seconds, trials=16)
    assert min(select(origins, "bracket"), key=seconds)[RATE] == "0.00025"
    assert min(map(seconds, origins)) < 2 / 0.04


def test_the_bracket_goes_on_below_rates_that_all_diverge():
    origins = search("optimizer=agn", lambda setting: inf if float(setting[RATE]) > 2e-5 else 1, trials=5)
    assert rates(origins)[-1] < 2e-5


@pytest.mark.slow
def test_a_step_there_and_back_costs_no_trial():
    tried = sorted(rates(search(f"optimizer=agn {WINDOW}=2", lambda s: 1 + abs(log2(float(s[RATE]) / 1.3e-5)), 40)))
    assert min(map(float.__truediv__, tried[1:], tried, strict=False)) > 1.01


def test_each_number_is_tried_on_both_sides_of_its_best_value():
    def seconds(setting):
        outer = abs(log2(float(setting["optimizer.learning_rate"]) / 0.7)) + abs(float(setting[MOMENTUM]) - 0.9)
        return 1 + distance(setting, 20, 0.001) + outer

    best, *_ = origins = search("optimizer=diloco", seconds, trials=30)
    higher = best.merge({MOMENTUM: 0.95})
    assert [key for key, _ in list_edges(best, [best, higher], domain_of("optimizer=diloco"))] == [MOMENTUM]
    assert not list(list_edges(best, origins, domain_of("optimizer=diloco")))


@pytest.mark.slow
def test_it_leaves_the_ranges_down_to_window_1_and_momentum_0_and_then_ends():
    def seconds(setting):
        return log(float(setting[RATE]) / 0.3) ** 2 + int(setting[WINDOW]) + float(setting[MOMENTUM])

    origins = search("optimizer=diloco optimizer.learning_rate=1", seconds, trials=200)
    best = min(origins, key=seconds)
    assert (best[WINDOW], best[MOMENTUM]) == ("1", "0")
    assert float(best[RATE]) == pytest.approx(0.3, rel=0.05)
    assert len(origins) < 200


@pytest.mark.slow
def test_it_approaches_a_bound_that_is_not_valid():
    origins = search(f"optimizer=diloco {WINDOW}=2", lambda setting: 3 - float(setting[MOMENTUM]), trials=200)
    assert 0.99 < max(float(setting[MOMENTUM]) for setting in origins) < 1


def test_the_step_size_follows_a_valley():
    """Either setting alone only climbs out of it."""

    def seconds(setting):
        window = int(setting[WINDOW])
        return 2 + 100 * abs(log(float(setting[RATE]) * 100 * window)) + log(window / 80) ** 2

    assert min(search("optimizer=averaging local=adam", seconds, trials=40), key=seconds)[WINDOW] == "80"


def test_without_settings_it_ends():
    assert len(search(f"optimizer=agn {WINDOW}=2 {RATE}=0.1", lambda _: 1)) == 1


def test_another_seed_has_other_rates_after_the_defaults():
    first, second = (rates(search("optimizer=agn", far, trials=5, seed=seed)) for seed in (0, 1))
    assert set(first) & set(second) == {0.001}


@pytest.mark.slow
@pytest.mark.parametrize(("restarts", "least"), [(0, 3), (1, 1)])
def test_the_other_inner_optimizer_is_tuned_although_its_bracket_ranks_last(restarts, least):
    def seconds(setting):
        return 1 + 2 * distance(setting, 2, 0.2) if "local" in setting else 3 + distance(setting, 10, 0.001)

    assert min(map(seconds, search("optimizer=averaging", seconds, 24, restarts))) == pytest.approx(least)


def test_the_rate_is_bracketed_at_a_window_that_follows_the_workers():
    default, *settings = search("optimizer=agn workers=64", far, 6)
    assert default == {WINDOW: "10", RATE: "0.001"}
    assert rates(settings[:5]) == [0.001, 0.004, 0.016, 0.064, 0.256]
    assert {setting[WINDOW] for setting in settings[:5]} == {"64"}


@pytest.mark.slow
@pytest.mark.parametrize("optimizer", ["diloco", "adag", "agn"])
def test_with_many_workers_a_short_window_is_found_within_twelve_trials(optimizer):
    def seconds(setting):
        return 1 + distance(setting, 1, 0.016)

    assert min(map(seconds, search(f"optimizer={optimizer} workers=32", seconds, trials=12))) == 1


def test_the_method_itself_starts_where_its_special_case_is_best():
    _, *settings = search("optimizer=diloco workers=32", lambda setting: 1 + distance(setting, 16, 0.016))
    first = next(setting for setting in settings if setting[MOMENTUM] != "0")
    assert first == {MOMENTUM: "0.9", "optimizer.learning_rate": "0.7", WINDOW: "16", RATE: "0.016"}


def test_a_method_keeps_its_own_start_if_it_refuses_the_window_of_its_special_case():
    def accepts(setting):
        return int(setting[WINDOW]) >= (1 if setting[MOMENTUM] == "0" else 20)

    origins = search("optimizer=diloco workers=32", lambda setting: 1 + distance(setting, 4, 0.016), accepts=accepts)
    assert all(map(accepts, origins))
    assert {setting[WINDOW] for setting in select(origins, "bracket") if setting[MOMENTUM] != "0"} == {"64"}


@pytest.mark.slow
def test_with_many_workers_the_rate_of_each_inner_optimizer_is_bracketed():
    bracketed = select(search("optimizer=averaging workers=64", far), "bracket")
    assert {setting.get("local") for setting in bracketed} == {None, "sgd"}


@pytest.mark.slow
def test_with_many_workers_fedbuff_also_starts_as_agn():
    agn = {"optimizer.buffer": "1", "optimizer.exponent": "0", "optimizer.learning_rate": "0.015625"}
    settings = search("optimizer=fedbuff local=adam workers=64", far, trials=6)
    assert rates(each for each in settings if agn.items() <= each.items()) == [0.001, 0.004, 0.016, 0.064, 0.256]


@pytest.mark.slow
def test_the_users_windows_do_not_follow_the_workers():
    origins = search(f"optimizer=agn workers=64 {WINDOW}=tag(log,interval(2,12))", far, trials=60)
    assert all(2 <= int(setting[WINDOW]) <= 12 for setting in select(origins, "defaults", "bracket"))


@pytest.mark.slow
def test_a_window_that_multiplies_the_batch_moves_with_rate_and_momentum():
    origins = search("optimizer=synchronous", lambda setting: 1 + distance(setting, 1, 0.016))
    first = next(setting for setting in select(origins, "stride") if setting[WINDOW] != "1")
    assert dict(first) == {WINDOW: "4", RATE: "0.032", "local.b1": f"{0.9**4:.3g}"}


@pytest.mark.parametrize("workers", [4, 32])
@pytest.mark.parametrize("factor", [0.5, 2])
def test_the_first_trial_has_the_defaults_and_the_better_start_is_kept(workers, factor):
    def seconds(setting):
        momentum = abs(float(setting["local.b1"]) - (0.45 if factor < 1 else 0.92))
        return (1 + distance(setting, 20, 0.004) + momentum) * factor ** ("local.clip_norm" in setting)

    first, second, *_ = origins = search(f"optimizer=diloco workers={workers}", seconds, 40, is_whole=True)
    assert (first["local.b1"], second["local.b1"], second["local.b2"]) == ("0.9", "0.45", "0.98")
    assert first.keys().isdisjoint({"local.b2", "local.clip_norm"})
    best = min(origins, key=seconds)
    assert ("local.clip_norm" in best, float(best["local.b1"]) < 0.6) == (factor < 1, factor < 1)


@pytest.mark.parametrize(("optimizer", "is_found"), [("agn", True), ("averaging local=adam", False)])
def test_an_asynchronous_method_tries_the_shortest_window_with_lower_rates(optimizer, is_found):
    def seconds(setting):
        return 1 + distance(setting, 1, 0.0025) if setting[WINDOW] == "1" else 3 + distance(setting, 10, 0.016)

    assert (min(map(seconds, search(f"optimizer={optimizer}", seconds, trials=10))) < 1.1) == is_found


@pytest.mark.slow
def test_with_staleness_a_shorter_window_may_take_a_lower_rate():
    def seconds(setting):
        window = int(setting[WINDOW])
        return inf if window == 1 else window**0.1 * (1 + 9 * abs(log2(float(setting[RATE]) / (0.0001 * window))))

    origins = search(f"optimizer=agn {WINDOW}=1,2,10", seconds, trials=16, restarts=0)
    assert 0.00025 in rates(each for each in select(origins, "stride") if each[WINDOW] == "2")


@pytest.mark.slow
@pytest.mark.parametrize("workers", [4, 32])
def test_a_range_is_entered_from_its_special_case(workers):
    def seconds(setting):
        gamma = float(setting["optimizer.gamma"])
        return (1 if 0.02 <= gamma <= 0.7 else 2 if gamma > 0.7 else 9) + distance(setting, 10, 0.001) / 99

    assert min(map(seconds, search(f"optimizer=adag workers={workers}", seconds, trials=24))) < 1.1


@pytest.mark.slow
def test_a_search_goes_on_from_an_inner_optimizer_that_only_a_special_case_has_lent():
    lent = Overrides.parse(f"{WINDOW}=4 local=sgd {RATE}=0.1")
    search, _ = open_search(lambda setting, _: score(1.0 if setting == lent else 2.0), trials=40)
    search.attempt([lent], "lent")
    search.follow(Proposer(domain_of("optimizer=agn", is_whole=True), TIME, search).propose(1, 0))
    assert sum("local" in setting for setting in search.trials) > 1

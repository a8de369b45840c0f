"""Seeds go where a choice is close, and a change of the inner optimizer's defaults must win on new ones."""

from math import exp, inf, log, nan

import numpy as np
import pytest

from distopt.schema.overrides import Overrides
from distopt.search.tuning.duels import Outcome, judge_challenger
from distopt.search.tuning.refine import RATE
from tests.search.tuning.formulas import domain_of, open_search, run_search
from tests.search.tuning.made_up import FINAL, TIME, score

ONE, OTHER = Overrides({RATE: 1}), Overrides({RATE: 2})
PRUNED, DIVERGED = score(inf, ending="pruned"), score(inf, nan, ending="failed")


def list_scores(values):
    return [score(value) if isinstance(value, int | float) else value for value in values]


@pytest.mark.parametrize(
    ("runs", "of_leader", "outcome"),
    [
        ([5, 6], [7, 8], Outcome.WINS),
        ([5, 6], [7, 8, 9, 5.5], Outcome.AHEAD),
        ([5], [7], Outcome.AHEAD),
        ([7, 9], [7, 8], Outcome.LOSES),
        ([7, 8], [7, 8, 1, 1], Outcome.TIES),
        ([6, 10], [7, 8], Outcome.BEHIND),
        ([8, 9], [7, 8, 12, 12], Outcome.BEHIND),
        ([6, 9], [7, 8, 1, 1], Outcome.AHEAD),
        ([5, 5, 5, PRUNED], [7, 7, 7, 7], Outcome.AHEAD),
        ([6.5, 6.5, 6.5, PRUNED], [7, 7, 7, 7], Outcome.BEHIND),
        ([5, 5, 5, DIVERGED], [7, 7, 7, 7], Outcome.BEHIND),
    ],
)
def test_the_outcome_for_times(runs, of_leader, outcome):
    assert judge_challenger(TIME, list_scores(runs), list_scores(of_leader)) is outcome


@pytest.mark.parametrize(
    ("runs", "outcome"), [([0.9, 0.8], Outcome.WINS), ([0.8, 0.65], Outcome.AHEAD), ([0.5, 0.6], Outcome.LOSES)]
)
def test_a_higher_accuracy_wins(runs, outcome):
    scores, of_leader = ([score(value, value) for value in values] for values in (runs, [0.6, 0.7]))
    assert judge_challenger(FINAL, scores, of_leader) is outcome


@pytest.mark.parametrize(
    ("times", "leader", "seeds"),
    [
        ([5, 5, 5, 5, 5, 5], OTHER, 2),
        ([11, 12, 1, 1, 1, 1], ONE, 2),
        ([30, 1, 1, 1, 1, 1], ONE, 1),
        ([9, 10.5, 14, 14, 1, 1], ONE, 4),
        ([9, 10.5, 9, 10.5, 16, 16], ONE, 6),
        ([12, 10.5, 8, 8, 8, 8], OTHER, 6),
    ],
)
def test_a_trial_gets_seeds_only_while_it_is_close(times, leader, seeds):
    remaining = {ONE: iter([10, 11] * 3), OTHER: iter(times)}
    search, scorer = open_search(lambda setting, _: score(next(remaining[setting])))
    search.attempt([ONE], "first")
    search.attempt([OTHER], "second")
    assert (search.choice, len(scorer.list_seeds(OTHER))) == (leader, seeds)
    assert scorer.list_seeds(ONE)[:seeds] == scorer.list_seeds(OTHER), "they are paired"
    assert search.tuned.samples == 100 * len(scorer.runs)
    assert not set(scorer.list_seeds(OTHER)) & set(range(2, 50)), "those of the final runs"
    assert open_search(None, found=search.tuned)[0].choice == leader


def test_a_leader_that_was_lucky_in_its_trial_does_not_prune_a_better_one():
    third = Overrides({RATE: 3})
    times = {ONE: iter([10, 11] + [40] * 4), OTHER: iter([9, 10.5] + [17] * 4), third: iter([14] * 2 + [9] * 4)}
    search, _ = open_search(lambda setting, _: score(next(times[setting])))
    for setting in times:
        search.attempt([setting], "trial")
    assert search.choice == third


@pytest.mark.slow
def test_noise_leaves_little_regret_and_ends_the_search_early():
    def measure_regret(setting):
        return exp(0.2 * log(float(setting[RATE]) / 0.01) ** 2 + abs(float(setting["local.b1"]) - 0.6))

    domain, regrets, trials = domain_of("optimizer=sequential", is_whole=True), [], []
    for number in range(20):
        random = np.random.default_rng(number)
        search, _ = run_search(
            domain, lambda each, _, random=random: score(measure_regret(each) * random.lognormal(0, 0.2))
        )
        regrets.append(log(measure_regret(search.choice)))
        trials.append(len(search.trials))
    assert exp(np.mean(regrets)) < 1.2
    exact, _ = run_search(domain, lambda each, _: score(measure_regret(each)))
    assert np.median(trials) < len(exact.trials)
    assert measure_regret(exact.choice) < 1.02


TUNED = Overrides.parse(f"local.b1=0.45 local.b2=0.98 local.clip_norm=0.5 {RATE}=0.02").sort()


@pytest.mark.parametrize(
    ("momentum", "clipping", "kept"),
    [(1.1, 1.1, ""), (1, 1, ""), (0.8, 0.8, "b1 clip_norm"), (0.7, 1.1, "b1"), (1.1, 0.7, "clip_norm")],
)
def test_only_changes_that_win_on_new_seeds_are_kept(momentum, clipping, kept):
    def score_setting(setting, seed):
        """The seeds of the trials favour both changes, by so much that they prune the defaults."""
        factors = (0.5, 0.5) if seed < 2 else (momentum, clipping)
        return score(10 * factors[0] ** (setting["local.b1"] != "0.9") * factors[1] ** ("local.clip_norm" in setting))

    domain = domain_of("optimizer=sequential", is_whole=True)
    search, _ = open_search(score_setting)
    search.attempt([TUNED], "tuned")
    search.attempt([domain.restore_defaults(TUNED, ["local.b1", "local.b2", "local.clip_norm"])], "plain")
    chosen = search.select(domain)
    assert (chosen["local.b1"] == "0.45", "local.clip_norm" in chosen) == ("b1" in kept, "clip_norm" in kept)
    assert chosen[RATE] == "0.02"
    assert [run.ending for run in search.tuned.scores] == ["scored"] * 2


def test_the_check_of_the_defaults_has_seeds_that_no_close_choice_had():
    search, scorer = open_search(lambda setting, seed: score(10 + seed % 2 - 0.1 * (setting == TUNED)))
    search.attempt([TUNED.merge({RATE: 0.01})], "first")
    search.attempt([TUNED], "close")
    searched = set(scorer.list_seeds(TUNED))
    scorer.runs.clear()
    assert search.select(domain_of("optimizer=sequential", is_whole=True)) == TUNED
    assert len(searched) == 6
    assert scorer.runs
    assert searched.isdisjoint(seed for _, seed in scorer.runs)


@pytest.mark.parametrize("lucky", [9, 10], ids=["faster", "tied"])
def test_two_lucky_runs_of_the_defaults_do_not_undo_a_change(lucky):
    of_defaults = iter([lucky, lucky] + [14] * 6)
    tuned = TUNED.without("local.b2", "local.clip_norm")
    search, _ = open_search(lambda setting, _: score(10 if setting == tuned else next(of_defaults)))
    search.attempt([tuned], "tuned")
    assert search.select(domain_of("optimizer=sequential", is_whole=True)) == tuned

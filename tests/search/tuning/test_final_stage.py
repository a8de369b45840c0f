"""The final stage on times that a formula gives: who gets seeds, what they cost, and the three verdicts."""

import math
from itertools import cycle, islice

import numpy as np
import pytest

from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.verdicts import Verdict
from distopt.report.answer.statements import describe_standings
from distopt.report.labels import Names
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.final_stage import add_seeds
from distopt.search.tuning.scoring import Task
from distopt.search.tuning.settings import Settings, read_settings
from tests.search.tuning.made_up import FINAL, TIME, score, search

SWING = [0.7, 1.4, 0.85, 1.2, 1.0, 1.0]


def repeat(values, factor=1.0):
    return [factor * value for value in islice(cycle(values), 48)]


def decide(*workloads, goal=TIME, samples=10**6, shared=(), **settings):
    """Each workload has the values of all seeds by label. A whole run draws 100 samples, and an added one 40."""
    values = {}
    contests = []
    for number, workload in enumerate(workloads):
        contests.append([])
        for label, own in workload.items():
            contender = Contender(label, Overrides({"cluster": 0 if label in shared else number}), {})
            values[contender.overrides, label] = own
            contests[-1].append((Task(contender, Settings(**settings), goal), search(label, *own[:6], samples=samples)))

    def add_runs(task, tuned, count):
        own = values[task.contender.overrides, tuned.label][len(tuned.reported) :][:count]
        return tuned._replace(added=tuned.added + tuple(score(value, samples=40) for value in own))

    return add_seeds(contests, lambda calls: [add_runs(*call) for call in calls])


def count_seeds(searches):
    return {tuned.label: len(tuned.reported) for tuned in searches}


def test_only_open_rivals_and_the_leader_get_seeds():
    times = {
        "a": [10] * 48,
        "far": [30] * 48,
        "near": [11] * 48,
        "noisy": repeat(SWING, 16),
        "edge": repeat(SWING, 12.5),
    }
    (searches,) = decide(times | {"never": [math.inf] * 48})
    assert count_seeds(searches) == {"a": 48, "far": 6, "near": 6, "noisy": 12, "edge": 48, "never": 0}
    assert describe_standings(rank_searches(searches, TIME), Names()).startswith(
        "a leads. Level, within 25 %: near. Open: edge may be as fast; final_seeds=768 may decide. "
        "Behind: noisy takes 1.6 times as long, and far 3.0 times. never misses"
    )


def test_a_certain_gap_that_the_luck_of_a_search_explains_is_not_behind():
    for time_s, verdict in ((12.3, "level"), (12.5, "behind")):
        standings = rank_searches([search("a", *[10] * 6), search("b", *[time_s] * 6)], TIME)
        assert (standings.places[1].gap.verdict, bool(standings.winner)) == (verdict, verdict == "behind")


def test_a_new_leader_meets_its_rivals_again():
    times = {"a": [10] * 6 + [30] * 42, "b": repeat(SWING, 11), "c": [13] * 6 + [25] * 42}
    (searches,) = decide(times)
    standings = rank_searches(searches, TIME)
    assert (standings.winner.name, count_seeds(searches)["c"] > 6) == ("b", True)


@pytest.mark.parametrize("samples", [1, 130, 500, 1200])
def test_added_runs_draw_no_more_samples_than_the_searches(samples):
    (searches,) = decide({"a": [10] * 48, "b": repeat(SWING, 12.5)}, samples=samples)
    spent = sum(run.samples for tuned in searches for run in tuned.added)
    assert 2 * samples - 200 < spent <= 2 * samples
    assert len(set(count_seeds(searches).values())) == 1


def test_given_final_seeds_stay_exact():
    given, default = (read_settings(Overrides.parse(words))[0] for words in ("final_seeds=3", ""))
    assert (given.identity, given.adds_seeds, default.adds_seeds) == (default.identity, False, True)
    (searches,) = decide({"a": [10] * 48, "b": repeat(SWING, 12.5)}, adds_seeds=False)
    assert count_seeds(searches) == {"a": 6, "b": 6}


def test_a_shared_search_has_one_result():
    alone = repeat(SWING, 12.5)
    fast, slow = decide({"a": [1] * 48, "one": alone}, {"a": [10] * 48, "one": alone}, shared=["one"])
    assert (count_seeds(fast), count_seeds(slow)) == ({"a": 6, "one": 48}, {"a": 48, "one": 48})


@pytest.mark.slow
@pytest.mark.parametrize("searches", [1, 3])
def test_equal_methods_are_seldom_separated_although_their_searches_have_luck(searches):
    rng = np.random.default_rng(0)
    claims = []
    for _ in range(60):
        luck = np.abs(rng.normal(0, 0.15, (2, searches, 1)))
        times = 10 * np.exp(luck + rng.normal(0, 0.2, (2, searches, 48)))
        found = [search(label, *times[i, n], number=n) for i, label in enumerate("ab") for n in range(searches)]
        claims.append(rank_searches(found, TIME).places[1].gap.verdict is Verdict.BEHIND)
    assert np.mean(claims) <= 0.05


@pytest.mark.parametrize(
    ("diloco_s", "special", "statement"),
    [
        (20, {}, "Local SGD leads. DiLoCo adds nothing to local SGD."),
        (10, {"averaging": 1}, "Local SGD leads. DiLoCo adds nothing to local SGD."),
        (5, {"averaging": 1}, "DiLoCo (as local SGD) leads. DiLoCo adds nothing to local SGD."),
        (5, {}, "DiLoCo wins. Behind: local SGD takes 2.0 times as long."),
    ],
)
def test_no_method_is_behind_its_special_case(diloco_s, special, statement):
    searches = [search("averaging", *[10] * 6), search("diloco", *[diloco_s] * 6, included={"averaging": NO_OVERRIDES})]
    assert describe_standings(rank_searches(searches, TIME, special={"diloco": special}), Names()) == statement


def test_no_seeds_are_added_for_a_gap_that_the_trials_do_not_show():
    leader = search("a", *(0.9 + np.arange(6) / 1000))
    rival = search("b", *(0.8 + np.arange(6) / 1000), trials=leader.trials)
    contest = [(Task(Contender(each.label, NO_OVERRIDES, {}), Settings(), FINAL), each) for each in (leader, rival)]
    assert add_seeds([contest], lambda calls: pytest.fail("seeds share the test samples")) == [[leader, rival]]

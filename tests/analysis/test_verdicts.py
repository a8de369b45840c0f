"""Behind, level and open have one definition, whichever command made the runs."""

import numpy as np
import pytest

from distopt.advice.benchmark_analysis.speedups import Choice, collect_times
from distopt.analysis.evidence import Times
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.pools import rank_pooled
from tests.search.study.results import WAN, result
from tests.search.tuning.made_up import TIME, search


def judge_sweep(leader, rival):
    return Times([dict(enumerate(rival))], luck=0.0).compare(Times([dict(enumerate(leader))], luck=0.0)).verdict


def judge_searches(leader, rival):
    """Return the verdicts of a tuning or an advice, of a study's cluster, and of the benchmark's tables."""
    searches = [search("a", *leader), search("b", *rival)]
    studied = result("w", WAN, {"a": (1,), "b": (1,)})
    studied.searches[:] = searches
    tabulated = collect_times({"a": [Choice(list(leader), None)], "b": [Choice(list(rival), None)]})
    ranked = rank_searches(searches, TIME), rank_pooled([studied])
    return {
        *(standings.find_place("b").gap.verdict for standings in ranked),
        tabulated["b"].compare(tabulated["a"]).verdict,
    }


@pytest.mark.parametrize(
    ("seeds", "ratio", "noise", "of_sweep", "of_search"),
    [
        (6, 1.06, 0.001, "behind", "level"),
        (6, 1.3, 0.001, "behind", "behind"),
        (12, 1.01, 0.05, "level", "level"),
        (6, 1.1, 0.3, "open", "open"),
        (5, 3.0, 0.001, "untested", "untested"),
    ],
)
def test_only_the_allowance_for_luck_differs(seeds, ratio, noise, of_sweep, of_search):
    leader = np.full(seeds, 10.0)
    rival = ratio * leader * np.exp(noise * np.linspace(-1, 1, seeds))
    assert (judge_sweep(leader, rival), judge_searches(leader, rival)) == (of_sweep, {of_search})


@pytest.mark.parametrize("seed", range(20))
def test_a_search_is_behind_exactly_if_a_sweep_would_be_with_the_allowance(seed):
    random = np.random.default_rng(seed)
    leader, rival = np.exp(random.normal([[2], [2.3]], 0.1, (2, 12)))
    (verdict,) = judge_searches(leader, rival)
    assert (verdict == "behind") == (judge_sweep(1.24 * leader, rival) == "behind")


@pytest.mark.parametrize("seed", range(10))
def test_a_slower_run_or_a_miss_never_saves_a_rival_from_being_behind(seed):
    random = np.random.default_rng(seed)
    leader, rival = np.exp(random.normal([[2], [2.6]], 0.5, (2, 24)))
    leader[0] = np.inf
    verdicts = []
    for run in np.argsort(-rival)[:11]:
        verdicts.append(judge_sweep(leader, rival) == "behind")
        rival[run] = np.inf
    assert verdicts == sorted(verdicts)


def test_a_cluster_is_judged_by_the_geometric_mean_of_its_workloads():
    def judge_cluster(*ratios):
        workloads = [result(f"w{i}", WAN, {"a": (10, 10), "b": (10 * ratio,) * 2}) for i, ratio in enumerate(ratios)]
        return rank_pooled(workloads).find_place("b").gap.verdict

    assert (judge_cluster(2.0, 0.8), judge_cluster(2.0, 0.7)) == ("behind", "level")


def test_a_rival_that_may_be_much_faster_is_open_and_not_level():
    assert judge_searches([10.0] * 6, [5.0, *[10.5] * 5]) == {"open"}


def test_a_search_without_a_setting_misses_with_every_seed_of_the_leader():
    standings = rank_searches([search("a", *[10] * 6), search("b", np.inf)], TIME)
    assert (standings.places[1].gap.verdict, standings.winner.name) == ("behind", "a")

"""Rivals are compared with each other."""

from itertools import combinations

import numpy as np
import pytest

from distopt.analysis.contest import Contest, Entry, Measure
from distopt.analysis.evidence import PairedFinals, PairedTimes, Seeds
from distopt.analysis.pairs import assign_letters, list_pairs
from distopt.analysis.standings import rank
from distopt.report.answer.statements import list_pair_verdicts
from distopt.report.labels import Names


def rank_values(by_name, is_timed=False):
    entries = [Entry(name, Seeds.number(values), seeds=len(values)) for name, values in by_name.items()]
    contest = Contest(Measure("loss", "lower", 1.0 if is_timed else None), entries)
    return rank(contest, PairedTimes() if is_timed else PairedFinals(1))


@pytest.mark.parametrize("seed", range(20))
def test_two_rows_share_a_letter_exactly_if_a_paired_t_test_does_not_separate_them(seed):
    from scipy.stats import ttest_rel

    random = np.random.default_rng(seed)
    values = {f"m{i}": random.normal(i, random.uniform(0.1, 2), 5) for i in range(6)}
    letters = assign_letters(rank_values(values))
    for one, other in combinations(values, 2):
        assert set(letters[one]).isdisjoint(letters[other]) == (ttest_rel(values[one], values[other]).pvalue < 0.05)


def test_rivals_behind_the_leader_are_told_apart_and_a_miss_has_no_letter():
    times = np.linspace(1, 1.1, 6)
    by_name = {"a": times, "b": 2 * times, "c": 2 * times[::-1], "d": 8 * times, "e": [np.inf] * 6}
    standings = rank_values(by_name, is_timed=True)
    assert assign_letters(standings) == {"a": "a", "b": "b", "c": "b", "d": "c"}
    assert len(list(list_pairs(standings))) == 6
    verdicts = {tuple(row[1:3]): row[3:] for row in list_pair_verdicts([standings], Names())}
    assert (verdicts["b", "d"], verdicts["b", "c"][1]) == (["4.00 [4.00, 4.00]", "behind"], "level")


@pytest.mark.parametrize("by_name", [{"a": [1, 1], "b": [5, 5.1]}, {"a": [1], "b": [2], "c": [3]}])
def test_there_are_no_letters_for_two_rows_or_one_seed(by_name):
    assert not assign_letters(rank_values(by_name))

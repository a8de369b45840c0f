"""Rivals are compared with each other."""

from itertools import combinations

import numpy as np
import pytest
from scipy.stats import wilcoxon

from distopt.analysis.evidence import Finals, Times
from distopt.analysis.pairs import assign_letters, list_pairs
from distopt.analysis.standings import Entry, Measure, rank
from distopt.report.answer.statements import list_pair_verdicts
from distopt.report.labels import Names


def rank_values(by_name, is_timed=False):
    entries = []
    for name, values in by_name.items():
        by_search = [dict(enumerate(values))]
        entries.append(Entry(name, Times(by_search, luck=0.0) if is_timed else Finals(by_search, 1), seeds=len(values)))
    return rank(Measure("loss", "lower", 1.0 if is_timed else None), entries)


@pytest.mark.parametrize("seed", range(20))
def test_two_rows_share_a_letter_unless_wilcoxons_test_separates_them_after_holms_correction(seed):
    random = np.random.default_rng(seed)
    values = {f"m{i}": random.normal(3 * (i > 0) + 0.4 * i, 0.5, 24) for i in range(6)}
    letters = assign_letters(rank_values(values))
    p_values = {}
    for pair in combinations(values, 2):
        p_values[pair] = wilcoxon(*map(values.get, pair), correction=True, method="approx").pvalue / 2
    is_rejected = True
    for rank_of_pair, (one, other) in enumerate(sorted(p_values, key=p_values.get)):
        is_rejected &= p_values[one, other] * (len(p_values) - rank_of_pair) <= 1 / 64
        assert set(letters[one]).isdisjoint(letters[other]) == is_rejected


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [3, 6, 12])
def test_equal_methods_seldom_get_different_letters(seeds):
    times = np.exp(np.random.default_rng(seeds).normal(0, 0.2, (100, 4, seeds)))
    assert sum(bool(assign_letters(rank_values(dict(zip("abcd", sweep, strict=True)), True))) for sweep in times) <= 5


def test_rivals_behind_the_leader_are_told_apart_and_a_miss_has_no_letter():
    times = np.linspace(1, 1.1, 12)
    by_name = {"a": times, "b": 2 * times, "c": 2 * times[::-1], "d": 8 * times, "e": [np.inf] * 12}
    standings = rank_values(by_name, is_timed=True)
    assert assign_letters(standings) == {"a": "a", "b": "b", "c": "b", "d": "c"}
    assert len(list(list_pairs(standings))) == 6
    verdicts = {tuple(row[1:3]): row[3:] for row in list_pair_verdicts([standings], Names())}
    assert (verdicts["b", "d"], verdicts["b", "c"][1]) == (["4.00 [4.00, 4.00]", "behind"], "level")


@pytest.mark.parametrize(
    ("rows", "seeds", "has_letters"), [(2, 12, False), (3, 5, False), (3, 7, False), (3, 8, True), (4, 8, False)]
)
def test_letters_need_three_rows_and_enough_seeds_for_all_their_pairs(rows, seeds, has_letters):
    by_name = {f"m{i}": i + np.linspace(1, 1.1, seeds) for i in range(rows)}
    assert bool(assign_letters(rank_values(by_name))) == has_letters


def test_letters_never_join_the_leader_with_a_rival_that_the_statement_calls_behind():
    times = np.linspace(1, 1.1, 12)
    standings = rank_values({"a": times, "b": 1.5 * times[:6], "c": 9 * times, "d": 1.5 * times}, is_timed=True)
    assert standings.find_place("b").gap.verdict == "behind"
    assert not assign_letters(standings)

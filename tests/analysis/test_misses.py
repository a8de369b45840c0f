"""A miss has one penalty, whichever command made the runs."""

import numpy as np
import pytest

from distopt.advice.benchmark_analysis.speedups import Choice, collect_times
from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.analysis.evidence import Times
from distopt.analysis.tuning.contest import collect_scores
from scripts.tools import folders
from tests.search.tuning.made_up import TIME, search

LEADER, RIVAL = [10.0, 20.0, 10.0], [30.0, 40.0, np.inf]


def read_ratios(rival, leader):
    return np.exp(list(rival.subtract_logarithms(leader).values())).tolist()


def test_without_a_budget_a_miss_counts_as_twice_the_slowest_run():
    by_bytes = TIME._replace(axis="bytes")
    rival, leader = (collect_scores([search("a", *costs)], by_bytes) for costs in (RIVAL, LEADER))
    assert read_ratios(rival, leader) == pytest.approx([3, 2, 8])
    times = collect_times({"rival": [Choice(RIVAL, None)], "leader": [Choice(LEADER, None)]})
    assert read_ratios(times["rival"], times["leader"]) == pytest.approx([3, 2, 8])


def test_in_a_tuning_for_time_a_miss_counts_as_two_budgets():
    rival, leader = (collect_scores([search("a", *times)], TIME) for times in (RIVAL, LEADER))
    assert read_ratios(rival, leader) == pytest.approx([3, 2, 20])


def test_in_a_sweep_a_miss_counts_as_twice_the_longest_run(tmp_path):
    times = np.repeat([0.0, 5.0, 50.0], 2)
    for name, accuracies, factor in (("agn", [0.1, 0.9, 0.9], 1), ("adag", [0.1, 0.2, 0.3], 3)):
        rows = folders.evals(points=3).assign(time_s=factor * times, accuracy=np.repeat(accuracies, 2))
        folders.write(tmp_path / name, settings=folders.config(name), eval_rows=rows)
    (standings,) = compare_runs(gather([tmp_path]), target=0.8).rank().workloads
    leader, rival = (place.entry.scores for place in standings.places)
    assert read_ratios(rival, leader) == pytest.approx([2 * 150 / 5])


def test_two_misses_are_equal():
    never = Times([{0: np.inf}])
    assert read_ratios(never, never) == [1]

"""A worse search never improves a method's standing, misses are bounds, and equal rows have no leader."""

import math

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from distopt.analysis.tuning.audit import audit_trials
from distopt.report.table import with_interval
from distopt.report.views import tabulate_tiers
from tests.search.study.results import WAN, result
from tests.search.tuning.made_up import FINAL, TIME, search, searches, table, verdict

INF = math.inf
TIMES = st.sampled_from([5, 10, 10.5, 11, 12, 13, 20, 40, 95, 100, INF])
THREE = st.tuples(TIMES, TIMES, TIMES)
METHODS = st.fixed_dictionaries(dict.fromkeys("abc", THREE))


def worsened(times, which, to):
    return times | {"b": tuple(max(time, to) if i == which else time for i, time in enumerate(times["b"]))}


def assert_no_better(before, after, columns):
    old, new = (rows.reset_index().set_index("optimizer").loc["b"] for rows in (before, after))
    assert [name for name in ("index", "tier", *columns) if new[name] < old[name] - 1e-9] == []


@pytest.mark.slow
@pytest.mark.parametrize("unit", ["search", "seed", "unequal", "final"])
@settings(max_examples=60, deadline=None, derandomize=True)
@given(METHODS, st.integers(0, 2), TIMES)
def test_a_worse_search_never_improves_a_standing(unit, times, which, to):
    goal = {"final": FINAL, "unequal": TIME._replace(within=None)}.get(unit, TIME)

    def judged(times):
        values = {name: [-time if unit == "final" else time for time in own] for name, own in times.items()}
        made = [[search(name, *own)] if unit == "seed" else searches(name, *own) for name, own in values.items()]
        found = [each for own in made for each in own]
        rows = table(found, goal)
        return rows, verdict(found, goal, audit_trials(found, goal, dict.fromkeys(times, 1)))[0] == "b"

    (before, won), (after, wins) = judged(times), judged(worsened(times, which, to))
    assert_no_better(before, after, () if unit == "final" else ("time_to_target_s", "slowdown"))
    assert won or not wins


@pytest.mark.slow
@settings(max_examples=40, deadline=None, derandomize=True)
@given(METHODS, METHODS, st.integers(0, 2), TIMES)
def test_nor_over_the_workloads_of_a_cluster(one, other, which, to):
    def judged(times):
        solved = {"d": (50, 60, 70)}
        return tabulate_tiers([result("x", WAN, times | solved), result("y", WAN, other | solved)])

    assert_no_better(judged(one), judged(worsened(one, which, to)), ["slowdown"])


def test_missing_a_workload_like_all_others_gains_no_tier():
    easy = result("x", WAN, {"a": (20, 20, 20), "b": (10, 10, 10)})
    hard = [result("y", WAN, {"a": (INF,) * 3, "b": (time, INF, INF)}) for time in (50, INF)]
    assert_no_better(*(tabulate_tiers([easy, each]) for each in hard), [])


def test_a_miss_is_a_bound_and_never_in_the_first_tier():
    found = [*searches("late", 95, 95, 95), *searches("never", INF, INF, INF), *searches("once", 10, 10, INF)]
    rows = table(found, TIME).to_dict("records")
    assert [(row["optimizer"], row["tier"]) for row in rows] == [("late", 1), ("once", 2), ("never", 3)]
    assert [with_interval("time_to_target_s", row) for row in rows[1:]] == ["> 21.5", "> 100"]
    assert [with_interval("slowdown", row) for row in rows] == ["1", "–", "> 1.05"]
    assert table(found[3:6], TIME)["tier"].tolist() == [2]


def test_six_seeds_give_a_ratio_its_interval():
    rows = table([search("a", *[10] * 6), search("b", 15, 20, 20, 20, 20, 30)], TIME)
    assert with_interval("slowdown", rows.iloc[1].to_dict()) == "2.00 [1.50, 3.00]"


@pytest.mark.parametrize("goal", [TIME, FINAL])
def test_equal_rows_have_no_leader(goal):
    assert verdict([search(name, 3, 4, 5) for name in "abc"], goal) == (None, "no winner: a, b, c are tied")

"""The rules that put cases into tiers, on made-up suites."""

import random
from collections import Counter

import pytest

from tests.suite.durations import read_durations, update_durations
from tests.suite.selection import REPETITIONS, SHARDS, Case, assign_tiers, expand_tiers, sum_seconds


def make_expensive_cases():
    rng = random.Random(0)
    return [
        Case(f"tests/test_a.py::test_{function}[{row}]", rng.uniform(5, 20), on_ray=function < 10)
        for function in range(60)
        for row in range(2 * len(SHARDS))
    ]


@pytest.mark.parametrize(
    ("case", "tier"),
    [
        (Case("tests/test_a.py::test", 0.01), "quick"),
        (Case("tests/test_a.py::test", 0.5), "core"),
        (Case("tests/test_a.py::test", 5.0), "shard"),
        (Case("tests/laws/test_a.py::test", 5.0), "core"),
        (Case("tests/test_a.py::test", None), "quick"),
        (Case("tests/test_a.py::test", None, on_ray=True), "core"),
        (Case("tests/pytorch/test_a.py::test", 0.01), "core"),
        (Case("tests/test_a.py::test", None, is_repetition=True), "repetitions"),
    ],
)
def test_the_tier_of_a_single_case(case, tier):
    (assigned,) = assign_tiers([case]).values()
    assert assigned.startswith(tier)


def test_repetitions_take_as_long_as_other_rows_and_rotate_in_equal_parts():
    rows = make_expensive_cases()
    again = [case._replace(id=f"{case.id}again", seconds=None, is_repetition=True) for case in rows]
    tiers = assign_tiers(rows + again)
    for part in REPETITIONS:
        seconds = sum_seconds(case for case in tiers if tiers[case] == part)
        assert seconds == pytest.approx(sum_seconds(rows) / len(REPETITIONS), abs=30)


def test_a_repetition_pays_for_its_fixture_again():
    payer = Case("tests/test_a.py::test_1", 60.0, fixtures=frozenset({"run"}))
    row = payer._replace(id="tests/test_a.py::test_2[a]", seconds=0.1)
    again = row._replace(id="tests/test_a.py::test_2[b]", seconds=None, is_repetition=True)
    assert again._replace(seconds=60.0) in assign_tiers([payer, row, again])


def test_a_cheap_case_stays_with_the_one_that_paid_for_its_fixture():
    payer = Case("tests/test_a.py::test_1", 60.0, fixtures=frozenset({"run"}))
    indirect = Case("tests/test_a.py::test_2", 0.0, fixtures=frozenset({"page"}))
    direct = Case("tests/test_a.py::test_3", 0.0, fixtures=frozenset({"run", "page"}))
    elsewhere = Case("tests/test_b.py::test", 0.0, fixtures=frozenset({"run"}))
    tiers = assign_tiers([payer, indirect, direct, elsewhere])
    assert tiers[payer] == tiers[indirect] == tiers[direct] in SHARDS
    assert tiers[elsewhere] == "quick"
    assert set(assign_tiers([payer, direct._replace(seconds=None)]).values()) == {"core"}


@pytest.mark.parametrize("on_ray", [False, True])
def test_shards_take_equally_long(on_ray):
    tiers = assign_tiers(make_expensive_cases())
    cases = [case for case in tiers if case.on_ray == on_ray]
    for shard in SHARDS:
        seconds = sum_seconds(case for case in cases if tiers[case] == shard)
        assert seconds == pytest.approx(sum_seconds(cases) / len(SHARDS), abs=20)


def test_the_rows_of_a_function_are_spread():
    rows = Counter((case.function, tier) for case, tier in assign_tiers(make_expensive_cases()).items())
    assert len(rows) > 0.98 * 60 * len(SHARDS)


def test_a_new_test_and_another_order_move_few_cases():
    cases = make_expensive_cases()
    before = assign_tiers(cases)
    after = assign_tiers([Case("tests/test_0.py::test", 19.0), *reversed(cases)])
    assert sum(before[case] != after[case] for case in cases) < 10


@pytest.mark.parametrize(("one", "every", "parts"), [("shard", "shards", SHARDS), (*["repetitions"] * 2, REPETITIONS)])
def test_raising_the_number_goes_through_all_parts(one, every, parts):
    rotation = [expand_tiers(f"{one}-{number}") for number in range(1, 2 * len(parts) + 1)]
    assert rotation == [{part} for part in parts] * 2
    assert expand_tiers(f"core,{every}") == {"core", *parts}


@pytest.mark.parametrize("names", ["", "quik", "core,shard-", "shard-0"])
def test_an_unknown_tier_is_refused(names):
    with pytest.raises(pytest.UsageError, match="give quick"):
        expand_tiers(names)


def test_recording_keeps_other_cases_and_drops_deleted_functions(tmp_path, request):
    table = tmp_path / "durations.json"
    table.write_text('{"tests/suite/test_selection.py": {"test_deleted": 1}, "tests/test_gone.py": {"test": 1}}')
    first, second = f"{request.node.nodeid}[a::b]", f"{request.node.nodeid}[c]"
    update_durations({first: 1.0, second: 2.0}, table)
    update_durations({second: 3.004}, table)
    assert read_durations(table) == {first: 1.0, second: 3.0}

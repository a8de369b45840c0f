"""What a study concludes, on runs that are made up."""

import math
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from distopt.records import ACCURACY
from distopt.study.answers import answers, failures, winners
from distopt.study.carry_out import Result
from distopt.study.outcome import Outcome, judge
from distopt.study.plan import Workload
from distopt.tuning.goal import Goal
from distopt.tuning.search import Tuned
from distopt.tuning.settings import Settings

SEEDS = 5


def run(time_s: float, final: float) -> Any:
    """Reaches 0.8 at a time, if that is finite, and else nothing."""
    curve, at = ([0.1, 0.2], [0.0, 100.0]) if math.isinf(time_s) else ([0.1, 0.8, final], [0.0, time_s, 100.0])
    columns = {"time_s": np.array(at), "split": np.array(["validation"] * len(at)), "accuracy": np.array(curve)}
    config = {"evaluate": {"points": 10, "every": None}}
    return SimpleNamespace(config=config, columns=columns, finished=True, summary={"samples": 1, "time_s": 100.0})


def result(name: str, speeds: dict[str, float], unfit: dict[str, str] | None = None) -> Result:
    """Each optimizer needs 10 s over its speed, somewhat more with later seeds."""
    tuned = []
    for i, (label, speed) in enumerate(speeds.items()):
        time_s = 10 / speed if speed else math.inf
        runs = tuple(run(time_s * (1 + seed / 50), 0.85 + i / 100 + seed / 1000 * (1 + i)) for seed in range(SEEDS))
        words = ("local.learning_rate=1",)
        tuned.append(Tuned(SimpleNamespace(label=label), {words: runs[:1]}, words, runs))  # type: ignore[arg-type]
    goal = Goal(ACCURACY, "validation", 0.8)
    return Result(Workload(name, "", [], Settings(final_seeds=SEEDS), goal, unfit or {}), goal, tuned)


@pytest.fixture(scope="module")
def results() -> list[Result]:
    unfit = {"easgd": "optimizer=easgd: cannot"}
    return [
        result("a", {"agn": 1.0, "adag": 2.0, "easgd": 0.5}),
        result("b", {"agn": 1.0, "adag": 1.5, "easgd": 0.0}),
        result("c", {"agn": 1.0, "adag": 0.9}, unfit),
    ]


@pytest.fixture(scope="module")
def found(results: list[Result]) -> Outcome:
    return judge(results)


def test_the_ranking_is_by_how_far_each_falls_behind_on_all_workloads(found: Outcome) -> None:
    rows = found.ranking.set_index("optimizer")
    assert [*rows.index] == ["adag", "agn", "easgd"]
    assert rows["fastest_share"].tolist() == pytest.approx([2 / 3, 1 / 3, 0])
    assert rows.loc["easgd", "ran"] == 2


def test_optimizers_are_compared_in_pairs_where_both_ran_and_never_is_infinite(found: Outcome) -> None:
    races = found.races.set_index(["optimizer", "other"])
    adag, easgd = races.loc[("agn", "adag")], races.loc[("agn", "easgd")]
    assert (adag["pairs"], easgd["pairs"]) == (3 * SEEDS, 2 * SEEDS)
    assert adag["speed_ratio"] == pytest.approx(1 / 1.5)
    assert (adag["speed_ratio_low"], adag["speed_ratio_high"]) == pytest.approx((1 / 2, 1 / 0.9))
    assert (easgd["speed_ratio"], easgd["speed_ratio_low"]) == (math.inf, pytest.approx(2))
    assert easgd["p_value"] == pytest.approx(2 / 2**10)
    assert easgd["p_holm"] == pytest.approx(3 * 2 / 2**10)


def test_the_ranking_compares_everybody_with_the_reference_alone(found: Outcome) -> None:
    rows = found.ranking.set_index("optimizer")
    assert found.reference == "agn"
    assert rows["speed_ratio"].to_dict() == pytest.approx({"adag": 1.5, "agn": math.nan, "easgd": 0.0}, nan_ok=True)
    assert rows.loc["easgd", "p_holm"] == pytest.approx(2 * 2 / 2**10)  # corrected for two comparisons, not for three


def test_the_answers_say_how_sure_they_are(found: Outcome, results: list[Result]) -> None:
    assert answers(found) == [
        "**adag needs at most 1.11 times as long as the fastest on every workload**; next: agn (2 times).",
        "First at the target, of 3 workloads: adag on 2; agn on 1.",
        "Significantly faster than agn: none.",
        "Significantly slower: easgd (misses the target in most runs).",
        "For adag the difference is not significant.",
    ]
    assert failures(results) == ["easgd cannot run on c: optimizer=easgd: cannot."]


def test_without_a_reference_it_is_the_first_that_runs_on_the_most_workloads() -> None:
    assert judge([result("a", {"easgd": 1.0, "agn": 1.0}), result("b", {"adag": 1.0, "agn": 1.0})]).reference == "agn"


def test_who_is_level_is_named_together() -> None:
    found = judge([result("a", {"agn": 1.0, "adag": 1.0, "easgd": 0.5}), result("b", {"agn": 1.0, "adag": 1.0})])
    assert answers(found)[:2] == [
        "**adag and agn are the fastest on every workload**.",
        "First at the target, of 2 workloads: adag and agn (level) on 2.",
    ]
    assert winners(found)["first"].tolist() == ["agn and adag (level)"] * 2


def test_each_workload_has_its_winners(found: Outcome) -> None:
    rows = winners(found).set_index("workload")
    assert rows["first"].tolist() == ["adag", "adag", "agn"]
    assert rows["best"].tolist() == ["easgd", "adag", "adag"]
    assert rows.loc["a", "difference"] == pytest.approx(0.02 + 2 * 0.002)
    assert rows.loc["a", "p_holm"] < 0.05


def test_a_single_optimizer_is_compared_with_nobody() -> None:
    found = judge([result("a", {"agn": 1.0})])
    assert answers(found) == ["Undetermined: no two optimizers ran on the same workload."]
    assert winners(found)["first"].tolist() == ["agn"]
    assert not len(found.races)
    assert "p_holm" in found.races


def test_a_workload_that_nobody_solves_is_not_called_won() -> None:
    found = judge([result("a", {"agn": 1.0, "adag": 2.0}), result("b", {"agn": 0.0, "adag": 0.0})])
    assert answers(found)[0].startswith("**adag is the fastest wherever anyone reaches the target**")

"""The warning for rounds that absences make too small for a robust fold."""

import pytest

import distopt
from distopt.schema.choices import descriptions
from tests.absences.tools import ROUNDS, list_overrides, write_trace
from tests.marks import mark_repetitions

TASK = "optimizer=synchronous workers=7 attack=sign_flip attack.attackers=[0] stop.updates=6"
ROBUST = [name for name in descriptions("fold") if name != "mean"]


def list_fold_warnings(tmp_path, overrides, absent, rounds="2,4"):
    trace = write_trace(tmp_path, " ".join(f"{worker},{rounds}" for worker in absent), ROUNDS)
    run = distopt.run(list_overrides(f"{TASK} {overrides} {trace} output={tmp_path}"))
    return [warning for warning in run.info["warnings"] if warning.startswith("fold=")]


@pytest.mark.parametrize("name", mark_repetitions(ROBUST, ["median", "krum"]))
def test_every_fold_warns_once_of_a_round_without_an_honest_majority(tmp_path, name):
    (warning,) = list_fold_warnings(tmp_path, f"fold={name}", range(2, 7))
    assert "update 3 has 2 of 7 commits" in warning


def test_a_round_that_is_too_small_warns_without_attackers_and_as_the_last_one(tmp_path):
    (warning,) = list_fold_warnings(tmp_path, "fold=median", range(5), "5,6")
    assert "update 6 has 2 of 7 commits, and it needs 3" in warning


def test_a_round_that_is_large_enough_warns_only_if_attackers_have_half_of_it(tmp_path):
    assert list_fold_warnings(tmp_path, "fold=median", [4, 5, 6]) == []
    (warning,) = list_fold_warnings(tmp_path, "fold=median attack.attackers=[0,1]", [4, 5, 6])
    assert "4 of 7 commits, of which attackers send 2" in warning

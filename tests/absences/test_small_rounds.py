"""Rounds that absences make too small for a robust fold are skipped."""

import pytest

import distopt
from distopt.schema.choices import descriptions
from tests.absences.tools import ROUNDS, list_overrides, write_trace

TASK = "optimizer=synchronous workers=7 attack=sign_flip attack.attackers=[0] stop.updates=6"
ROBUST = [name for name in descriptions("fold") if name not in ("mean", "radial_directional")]


def list_skipped_updates(tmp_path, overrides, absent, rounds="2,4"):
    trace = write_trace(tmp_path, " ".join(f"{worker},{rounds}" for worker in absent), ROUNDS)
    run = distopt.run(list_overrides(f"{TASK} {overrides} {trace} evaluate.every=1 output={tmp_path}"))
    norms = run.evals.groupby("update")["center_norm"].first()
    unmoved = norms.index[norms.diff() == 0].tolist()
    assert run.summary.get("skipped_updates", 0) == len(unmoved)
    return unmoved


@pytest.mark.slow
@pytest.mark.parametrize("name", ROBUST)
def test_every_fold_skips_a_round_without_an_honest_majority(tmp_path, name):
    assert list_skipped_updates(tmp_path, f"fold={name}", range(2, 7)) == [3, 4]


def test_a_round_that_is_too_small_is_skipped_without_attackers_and_as_the_last_one(tmp_path):
    assert list_skipped_updates(tmp_path, "fold=median", range(5), "5,6") == [6]


@pytest.mark.slow
def test_a_round_that_is_large_enough_is_skipped_only_if_attackers_may_have_half_of_it(tmp_path):
    assert list_skipped_updates(tmp_path, "fold=median", [4, 5, 6]) == []
    assert list_skipped_updates(tmp_path, "fold=median attack.attackers=[0,1]", [4, 5, 6]) == [3, 4]

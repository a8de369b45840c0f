"""A study of an earlier release finds its hash, although packaged search spaces have grown since."""

import pytest

from distopt.search.study.marks import compute_marks
from distopt.search.tune import plan_study

WORKLOAD = "workloads:\n  booth: launcher=sim model=booth dataset=none workers=2 steps=10 target=9\n"


def plan_workload(folder, optimizers):
    (folder / "optimizer").mkdir()
    (folder / "optimizer/mine.yaml").write_text("defaults: [synchronous, _self_]\ntune:\n  min_rounds: 3\n")
    (folder / "study.yaml").write_text(f"optimizers: [{optimizers}]\n{WORKLOAD}")
    return plan_study(str(folder / "study.yaml"), [f"output={folder / 'out'}"], str(folder)).workload("booth")


@pytest.mark.parametrize(
    ("optimizers", "stored"),
    [
        pytest.param("synchronous, adag", "dc40c4ad7aa12d82", id="0.5"),
        pytest.param("synchronous, adag", "354fe13d06a88585", id="0.6"),
        pytest.param("synchronous, adag", "e7c0fab8d0127c4d", id="0.7"),
        pytest.param("mine", "917682563335776a", id="0.7 with an inherited space"),
    ],
)
def test_a_stored_hash_still_matches(optimizers, stored, tmp_path):
    assert stored in compute_marks(plan_workload(tmp_path, optimizers))["asked"]


def test_synchronous_sgd_searches_the_windows_of_diloco(tmp_path):
    synchronous, diloco = plan_workload(tmp_path, "synchronous, diloco").contenders
    assert synchronous.space["optimizer.window"] == diloco.space["optimizer.window"]

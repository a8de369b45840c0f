"""What makes a study search a finished workload again."""

import pytest

from distopt.config.spaces import Range
from distopt.search.study.marks import compute_marks, describe_change
from distopt.search.tune import plan_study

pytestmark = pytest.mark.slow

WORKLOAD = "workloads:\n  booth: launcher=sim model=booth dataset=none workers=2 steps=10 target=9\n"


def plan_workload(folder, optimizer, declared_space=None):
    folder.mkdir(exist_ok=True)
    (folder / "study.yaml").write_text(f"optimizers: ['{optimizer}']\n{WORKLOAD}")
    if declared_space:
        (folder / "optimizer").mkdir()
        (folder / "optimizer/mine.yaml").write_text(f"defaults: [adag, _self_]\ntune:\n  gamma: {declared_space}\n")
    return plan_study(str(folder / "study.yaml"), [f"output={folder / 'out'}"], str(folder)).workload("booth")


def explain(before, after, *, any_code):
    return describe_change(compute_marks(before), compute_marks(after), any_code=any_code)


def test_a_packaged_space_counts_as_code(tmp_path):
    today = plan_workload(tmp_path, "adag")
    (adag,) = today.contenders
    upgraded = today._replace(contenders=[adag._replace(space={**adag.space, "optimizer.gamma": Range(1e-9, 1.0)})])
    assert explain(today, today, any_code=False) is None
    assert explain(today, upgraded, any_code=True) is None
    assert "--any-code" in explain(today, upgraded, any_code=False)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (["adag optimizer.gamma=interval(0.1,0.5)"], ["adag optimizer.gamma=interval(0.1,0.9)"]),
        (["mine", "interval(0.1,0.5)"], ["mine", "interval(0.1,0.9)"]),
    ],
)
def test_the_users_space_counts_with_any_code(tmp_path, before, after):
    workloads = plan_workload(tmp_path / "before", *before), plan_workload(tmp_path / "after", *after)
    assert "search spaces have changed" in explain(*workloads, any_code=True)


def test_the_default_exchange_counts_as_code_and_a_change_to_a_server_does_not(tmp_path):
    default = plan_workload(tmp_path, "averaging")
    server = plan_workload(tmp_path, "averaging cluster.network.collective=server")
    server = server._replace(contenders=[server.contenders[0]._replace(label=default.contenders[0].label)])
    assert explain(server, default, any_code=True) == "its collective has changed"
    stored_by_0_12 = {key: mark for key, mark in compute_marks(server).items() if key != "exchange"}
    assert describe_change(stored_by_0_12, compute_marks(default), any_code=True) is None


def test_the_default_trials_count_as_code_and_given_ones_do_not(tmp_path):
    today = plan_workload(tmp_path, "adag")
    former = today._replace(settings=today.settings._replace(trials=30))
    given = today._replace(settings=today.settings._replace(has_trials=True))
    assert explain(former, today, any_code=True) is None
    assert "--any-code" in explain(former, today, any_code=False)
    assert "have changed" in explain(former, given, any_code=True)
    assert today.settings.identity[:3] == (30, 2, 6), "as 0.11 stored it"

"""What makes a study search a finished workload again."""

import pytest

from distopt.cli import main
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


def test_any_code_excuses_only_code(tmp_path):
    workload = plan_workload(tmp_path, "adag")
    marks = compute_marks(workload)
    assert describe_change(marks, marks, any_code=False) is None
    assert describe_change(marks | {"code": "other"}, marks, any_code=True) is None
    assert "--any-code" in describe_change(marks | {"code": "other"}, marks, any_code=False)
    assert describe_change(marks | {"release": "0.12"}, marks, any_code=False) == "another release has searched it"


@pytest.mark.parametrize(
    ("change", "counts"), [({"trials": 7}, True), ({"cost": "bytes"}, True), ({"processes": 3}, False)]
)
def test_a_setting_of_the_search_counts_unless_it_only_places_runs(tmp_path, change, counts):
    workload = plan_workload(tmp_path, "adag")
    changed = workload._replace(settings=workload.settings._replace(**change))
    assert bool(explain(workload, changed, any_code=True)) == counts


def test_any_code_refuses_a_workload_of_another_release_and_keeps_it(tmp_path, capsys):
    plan_workload(tmp_path, "adag")
    stored = tmp_path / "out" / "searches" / "booth.json"
    stored.parent.mkdir(parents=True)
    stored.write_text('{"asked": "b07d"}')
    assert main(["tune", str(tmp_path / "study.yaml"), f"output={tmp_path / 'out'}", "--any-code"]) == 1
    assert "another release has searched booth" in capsys.readouterr().err
    assert stored.read_text() == '{"asked": "b07d"}'


def test_any_code_keeps_the_seeds_that_the_final_stage_added(tmp_path, monkeypatch):
    noisy = "launcher=sim model=quadratic model.noise=0.3 dataset=none workers=2 local=sgd optimizer.window=2"
    search = "steps=100 metric=loss target=null seeds=1 local.learning_rate=0.02,0.05 trials=2"
    study = f"optimizers: [sequential, averaging]\nworkloads:\n  noisy: {noisy} {search}\n"
    (tmp_path / "study.yaml").write_text(study)
    command = ["tune", str(tmp_path / "study.yaml"), f"output={tmp_path / 'out'}"]
    assert main(command) == 0
    assert "final, 6 seeds" in (tmp_path / "out" / "trials.log").read_text()
    table = (tmp_path / "out" / "workloads.csv").read_text()

    monkeypatch.setattr("distopt.search.study.marks.code_of", lambda config: "other")
    assert main([*command, "--any-code"]) == 0
    assert (tmp_path / "out" / "workloads.csv").read_text() == table

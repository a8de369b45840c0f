"""A sweep is told its question, and the commands that read its folder keep it."""

import pytest

import distopt
from distopt.cli import main
from distopt.schema.overrides import Overrides
from distopt.search.tuning.settings import read_settings

SWEEP = "run -m launcher=sim model=logistic workers=2 optimizer=averaging,agn steps=20 evaluate.points=4 processes=1"


def sweep(capsys, folder, words):
    assert main([*SWEEP.split(), f"output={folder}", *words.split()]) == 0
    return capsys.readouterr().out


@pytest.mark.slow
def test_the_latest_question_holds_also_for_runs_that_had_finished(tmp_path, capsys):
    assert "\nFinal validation loss\n" in sweep(capsys, tmp_path, "metric=loss")
    assert (tmp_path / "answer.md").read_text().startswith("Final validation loss")
    assert set(distopt.compare(tmp_path)["metric"]) == {"validation loss"}
    assert "target" not in distopt.plot(tmp_path, names="overview")["overview"].get_supxlabel()

    screen = sweep(capsys, tmp_path, "metric=loss target=2.25")
    assert "2 finished before" in screen
    assert "reach and hold validation loss ≤ 2.25" in screen
    assert set(distopt.compare(tmp_path)["target"]) == {2.25}
    assert set(distopt.compare(tmp_path, target=2.3)["metric"]) == {"validation loss"}
    assert set(distopt.compare(tmp_path, metric="accuracy")["target"]) != {2.25}
    assert main(["compare", str(tmp_path), "--table", "best"]) == 0
    assert "loss ≤ 2.25" in capsys.readouterr().out

    assert "accuracy ≥ 0.1\n" in sweep(capsys, tmp_path, "target=0.1")
    assert "accuracy ≥ 0.1\n" in sweep(capsys, tmp_path, "")


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("metric=los", "metric=los: no such metric, model=logistic has accuracy, loss"),
        ("target=95", "target=95: an accuracy is at most 1"),
        ("target=high", "target=high"),
        ("target=0.5,0.9", "target=0.5,0.9"),
    ],
)
def test_a_bad_question_is_refused_before_any_run(tmp_path, capsys, words, error):
    assert main([*SWEEP.split(), f"output={tmp_path}", words]) == 1
    assert error in " ".join("".join(capsys.readouterr()).split())
    assert not list(tmp_path.glob("*/run.json"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "goal"),
    [("", ("loss", 0.5)), ("target=0.4", ("loss", 0.4)), ("metric=accuracy", ("accuracy", None))],
)
def test_a_tuning_takes_the_goal_of_its_experiment(tmp_path, words, goal):
    (tmp_path / "experiment").mkdir()
    (tmp_path / "experiment" / "mine.yaml").write_text("# @package _global_\nmetric: loss\ntarget: 0.5\n")
    settings, _ = read_settings(Overrides.parse(f"experiment=mine {words}"), str(tmp_path))
    assert (settings.metric, settings.target) == goal


@pytest.mark.slow
def test_a_target_for_the_pretraining_experiment_keeps_the_primary_metric():
    assert read_settings(Overrides.parse("experiment=pretrain"))[0].metric == "loss"
    assert read_settings(Overrides.parse("experiment=pretrain target=3"))[0].metric is None

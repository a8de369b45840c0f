"""`distopt tune` from its words to its table, on a function in virtual time."""

import json
from pathlib import Path
from typing import Any

import pytest

from distopt.cli import main
from distopt.runs import results

pytestmark = pytest.mark.thorough

SMALL = ["launcher=sim", "model=booth", "dataset=none", "local=sgd", "workers=2", "stop.updates=6", "evaluate.points=2"]
SMALL += ["optimizer.window=2", "seeds=1", "final_seeds=1"]


def tune(capsys: pytest.CaptureFixture[str], output: Path, *words: str) -> tuple[int, dict[str, Any]]:
    code = main(["tune", *SMALL, f"output={output}", *words, "--format", "json"])
    return code, json.loads(capsys.readouterr().out)


def test_the_best_setting_is_reported_with_fresh_seeds_and_trials_are_added(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    rates = "local.learning_rate=interval(0.001,0.02)"
    for trials in (1, 2):
        code, told = tune(capsys, tmp_path, "optimizer=agn", rates, f"trials={trials}")
        (row,) = told["rows"]
        ends: dict[str, dict[int, float]] = {}
        for run in results.load_all([tmp_path])[0]:
            rate = f"local.learning_rate={run.config['local']['learning_rate']}"
            ends.setdefault(rate, {})[run.seed] = run.summary["train_loss_final"]
        assert (code, len(ends)) == (0, trials)
        best = min(ends, key=lambda rate: ends[rate][0])
        assert row["setting"] == best
        assert row["chosen_by"] == pytest.approx(ends[best][0])
        assert row["final"] == pytest.approx(ends[best][1])


def test_halving_gives_two_thirds_of_the_trials_up_twice(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    code, told = tune(capsys, tmp_path, "optimizer=agn", "trials=4", "pruner=halving", "within=reference")
    runs = results.load_all([tmp_path])[0]
    assert code == 0
    assert sorted(run.config["stop"]["updates"] for run in runs) == [1, 1, 1, 1, 2, 2, 6, 6]
    assert told["rows"][0]["samples"] == sum(run.summary["samples"] for run in runs if run.config["seed"] == 0)


def test_an_optimizer_that_always_diverges_is_told(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    code, told = tune(capsys, tmp_path, "optimizer=agn", "local.learning_rate=1e9", "trials=1")
    assert code == 1
    assert (told["rows"][0]["setting"], told["rows"][0]["failed"]) == ("no successful trial", 1)


def test_the_next_one_takes_the_place_of_a_reference_that_always_diverges(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    words = ["optimizer=diloco,agn", "optimizer.learning_rate=1e30", "within=reference", "trials=1"]
    assert main(["tune", *SMALL, f"output={tmp_path}", *words]) == 1
    told = capsys.readouterr()
    assert "within=reference: no trial of diloco has finished; agn takes its place" in told.err
    assert "no successful trial" in told.out


@pytest.mark.parametrize(
    ("words", "told"),
    [
        (["trails=3"], "trails: no such key; did you mean trials?"),
        (["second=3"], "second: no such key; did you mean stop.seconds?"),
        (["trials=0"], "trials=0 must be a whole number >= 1"),
        (["pruner=halving", "sampler=tpe"], "pruner=halving sampler=tpe: a choice among trials needs all of them"),
        (["metric=acuracy"], "metric=acuracy: no such metric; choose from loss"),
        (
            ["dataset=digits", "model=logistic", "target=95"],
            "metric=accuracy target=95 must be a number > 0 and <= 1",
        ),
        (["cluster.network.collective=ring"], "cluster.network.collective=ring: all-reduce needs a barrier"),
        (
            ["fold=median", "optimizer=fednova", "workers=3"],
            "fold=median optimizer=fednova: its update needs each commit by itself",
        ),
        (["reference=adam"], "reference=adam: is not tuned here; choose from agn"),
        (["model=booth,beale"], "model=booth,beale: all are tuned on the same model; give one"),
        (["cluster.step.cv=0,1"], "cluster.step.cv=0,1: all are tuned on the same cluster.step.cv; give one"),
        (["stop.updates=6,12"], "stop.updates=6,12: all are tuned on the same stop.updates; give one"),
        (["local.learning_rate=-1,0.1"], "local.learning_rate=-1,0.1: local.learning_rate=-1 must be a number > 0"),
    ],
)
def test_what_cannot_be_tuned_is_refused_before_a_run(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, words: list[str], told: str
) -> None:
    assert main(["tune", *SMALL, "optimizer=agn", f"output={tmp_path / 'new'}", *words]) == 1
    assert told in capsys.readouterr().err
    assert not (tmp_path / "new").exists()


def test_a_file_that_is_no_journal_is_left_alone(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    journal = tmp_path / "tuning.journal"
    journal.write_text("mine\n")
    assert main(["tune", *SMALL, "optimizer=agn", f"output={tmp_path}"]) == 1
    assert f"{journal}: is no journal of a tuning" in capsys.readouterr().err
    assert journal.read_text() == "mine\n"

"""`distopt tune` from its words to its table, on a function in virtual time."""

import json
from pathlib import Path
from typing import Any

import pytest

from distopt.cli import main
from distopt.runs import results

pytestmark = pytest.mark.slow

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
        code, told = tune(capsys, tmp_path, "optimizer=agn", rates, f"trials={trials}", "sampler=quasi_random")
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
    code, told = tune(capsys, tmp_path, "optimizer=agn", "trials=4", "pruner=halving")
    runs = results.load_all([tmp_path])[0]
    assert code == 0
    assert sorted(run.config["stop"]["updates"] for run in runs) == [1, 1, 1, 1, 2, 2, 6, 6]
    assert told["rows"][0]["samples"] == sum(run.summary["samples"] for run in runs if run.config["seed"] == 0)


@pytest.mark.parametrize(("more", "part"), [((), "test"), (("held_out=validation",), "validation")])
def test_the_half_of_the_final_runs(capsys, tmp_path, more, part):
    words = ["model=logistic", "dataset=digits", "optimizer=agn", "trials=1", f"output={tmp_path}"]
    assert main(["tune", *SMALL, *words, *more]) == 0
    assert f"Final {part} accuracy" in capsys.readouterr().out
    assert {run.seed: run.config["held_out"] for run in results.load_all([tmp_path])[0]} == {0: "validation", 1: part}


TIMED = [
    "launcher=sim",
    "model=booth",
    "dataset=none",
    "local=sgd",
    "workers=2",
    "seeds=1",
    "final_seeds=2",
    "target=0.01",
]


def timed(capsys, output, *words):
    main(["tune", *TIMED, f"output={output}", *words, "--format", "json"])
    return json.loads(capsys.readouterr().out)


def test_the_protocol_gives_equal_time_leaves_the_range_and_tries_special_cases(capsys, tmp_path):
    words = ["optimizer=downpour,agn", "steps=200", "trials=24", "local.learning_rate=tag(log,interval(0.001,0.005))"]
    told = timed(capsys, tmp_path, *words)
    rows = {row["optimizer"]: row for row in told["rows"]}
    assert told["budget_s"] == pytest.approx(2, rel=0.05)
    assert rows["agn"]["time_to_target_s"] <= 1.25 * rows["downpour"]["time_to_target_s"] < 0.5
    assert float(rows["downpour"]["setting"].rpartition("=")[2]) > 0.005
    runs = results.load_all([tmp_path])[0]
    assert sum(run.config["stop"]["seconds"] != told["budget_s"] for run in runs) == 1  # the pilot
    assert any(run.info["reason"].startswith("stop.deadline") for run in runs if run.info["reason"])
    assert timed(capsys, tmp_path, *words) == told
    assert len(results.load_all([tmp_path])[0]) == len(runs)
    assert main(["report", str(tmp_path)]) == 0
    assert rows["downpour"]["setting"] in (tmp_path / "report.html").read_text(encoding="utf-8")


def test_a_trial_that_is_pruned_in_its_first_seed_gets_no_other(capsys, tmp_path):
    timed(capsys, tmp_path, "optimizer=downpour", "local.clip_norm=null", "stop.seconds=2", "trials=12", "seeds=3")
    trials = {}
    for run in results.load_all([tmp_path])[0]:
        if run.config["stop"]["deadline"]:
            setting = run.config["local"]["learning_rate"], run.config["optimizer"]["window"]
            trials.setdefault(setting, {})[run.seed] = run.info["reason"]
    seeds = {("held since" in each[0], tuple(sorted(each))) for each in trials.values()}
    assert seeds == {(True, (0, 1, 2)), (False, (0,))}


def test_processes_make_the_searches_that_one_would(capsys, tmp_path):
    words = ["optimizer=agn", "stop.seconds=2", "trials=3", "searches=2", "optimizer.window=1"]
    alone, shared = (timed(capsys, tmp_path / str(n), *words, f"processes={n}") for n in (1, 2))
    assert alone["rows"] == shared["rows"]
    assert {run.seed // 1_000_000 for run in results.load_all([tmp_path / "2"])[0]} == {0, 1}


def test_a_target_that_nobody_reaches_is_told_with_the_best_value(capsys, tmp_path):
    told = timed(capsys, tmp_path, "optimizer=agn", "stop.seconds=0.05", "trials=2", "target=1e-9")
    assert told["winner"] is None
    assert "nobody reached the target: the best loss was" in told["findings"][0]["words"]


def test_the_nearest_miss_gets_final_runs_and_a_value(capsys, tmp_path):
    words = ["optimizer=agn", "stop.seconds=0.05", "target=1e-9", "local.learning_rate=0.001,1e9,0.01", "trials=5"]
    assert main(["tune", *TIMED, f"output={tmp_path}", *words, "final_seeds=1", "processes=1"]) == 0
    (final,) = [run for run in results.load_all([tmp_path])[0] if run.seed == 1]
    assert final.config["local"]["learning_rate"] == 0.01
    last = final.summary["train_loss_final"]
    assert f" misses the target, ending at {last:.3g}." in capsys.readouterr().out
    assert f"| {last:.4g} |" in (tmp_path / "answer.md").read_text(encoding="utf-8")


def test_a_best_value_at_the_end_of_a_list_is_on_an_edge(capsys, tmp_path):
    _, told = tune(capsys, tmp_path, "optimizer=agn", "local.learning_rate=0.001,0.002", "trials=10")
    assert [each["words"] for each in told["findings"] if each["kind"] == "edge"] == [
        "the best setting lies on an edge of what was tried (local.learning_rate=0.002)"
    ]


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
    assert "DiLoCo has runs without a result" in told.out


@pytest.mark.parametrize(
    ("words", "told"),
    [
        (["trails=3"], "trails: no such key; did you mean trials?"),
        (["second=3"], "second: no such key; did you mean stop.seconds?"),
        (["trials=0"], "trials=0 must be a whole number >= 1"),
        (["trials=1000000000"], "trials=1000000000 must be a whole number >= 1 and <= 10,000"),
        (["seeds=1000000000"], "seeds=1000000000 must be a whole number >= 1 and <= 1,000"),
        (["workers=1000000000"], "workers=1000000000 must be a whole number >= 1 and <= 1,000,000"),
        (
            [
                "experiment=study/functions",
                "dataset=quadratics",
                "model=quadratics",
                "metric=suboptimality",
                "target=0",
            ],
            "target=0: no run can reach it",
        ),
        (["pruner=halving", "sampler=tpe"], "pruner=halving sampler=tpe: a choice among trials needs all of them"),
        (["metric=acuracy"], "metric=acuracy: no such metric; choose from loss"),
        (
            ["dataset=digits", "model=logistic", "target=95"],
            "metric=accuracy target=95 must be a number > 0 and <= 1",
        ),
        (["launcher.exchange=allreduce"], "launcher.exchange=allreduce: all-reduce needs a barrier"),
        (
            ["fold=median", "optimizer=fednova", "workers=3"],
            "fold=median optimizer=fednova: its update needs each commit by itself",
        ),
        (["reference=adam"], "reference=adam: is not tuned here; choose from agn"),
        (["workers=2,0"], "workers=0 must be a whole number"),
        (["workers=interval(2,8)"], "workers=interval(2,8): give a list of up to 100, such as workers=4,8,16"),
        (["cluster=wan,van"], "cluster=van: no such choice"),
        (["cluster=wan,stragglers", "launcher=ray"], "only simulation uses a cluster model; set launcher=sim"),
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

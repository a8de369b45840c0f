"""A run that explodes after it has reached the target has not held it."""

import json
import math

import numpy as np
import pytest

import distopt
from distopt.analysis.goal import Goal
from distopt.analysis.tuning.contest import rank_searches
from distopt.analysis.tuning.tuned import Tuned
from distopt.cli import main
from distopt.records import LOSS
from scripts.tools import folders
from tests.search.tuning.made_up import FINAL, TIME, score, search

#: Gradient descent is stable up to the rate 2 / 10. Above it, the steep coordinate takes some time to grow.
VALLEY = (
    "launcher=sim launcher.width=1 dataset=none model=quadratic model.start=[1,1e-12] model.curvatures=[1,10] "
    "local=sgd local.clip_norm=null workers=2 steps=48 optimizer=synchronous optimizer.window=1 "
    "target=0.02 seeds=1 final_seeds=1"
)
EARLY = [2.0, 0.4, 0.3, 0.3, 0.3]  # at the target from the second evaluation, and for more than 1.5 times as long


def write_run(folder, train, validation=None, status="done"):
    losses = np.ravel([train, validation or train], order="F")
    rows = folders.evals(points=len(train), updates=10 * (len(train) - 1)).assign(loss=losses)
    return distopt.load(folders.write(folder / "run", eval_rows=rows, facts=folders.info(status)))


@pytest.mark.parametrize(
    ("train", "validation", "status", "worth"),
    [
        pytest.param([*EARLY, 5, 1e9], None, "done", (math.inf, "missed"), id="explodes"),
        pytest.param([*EARLY, math.nan], None, "diverged", (math.inf, "failed"), id="diverges"),
        pytest.param([*EARLY, 5, 0.3], None, "done", (1, "scored"), id="recovers"),
        pytest.param([*EARLY, 0.3, 0.55], None, "done", (1, "scored"), id="noise"),
        pytest.param([*EARLY, 0.2, 0.1], [*EARLY, 1, 3], "done", (1, "scored"), id="overfits"),
        pytest.param([*EARLY, 0.3, 0.6], None, "interrupted", (1, "scored"), id="interrupted"),
    ],
)
def test_an_unstable_run_must_end_at_the_target(tmp_path, train, validation, status, worth):
    run = write_run(tmp_path, train, validation, status)
    goal = Goal(LOSS, "validation", target=0.5)
    assert goal.score(run)[:2] == worth
    assert goal.measure_time_to_hold(run) == worth[0]


@pytest.mark.parametrize(
    ("end", "is_lost"),
    [([0.6, 0.9], True), ([9, 5], True), ([2, 0.9], False), ([0.6, 0.7], False), ([9, 0.45], False)],
    ids=["grows", "oscillates", "noise", "drifts", "recovers"],
)
def test_a_slow_explosion_is_measured_against_the_loss_at_the_target(tmp_path, end, is_lost):
    run = write_run(tmp_path, [1000.0, *EARLY[1:], *end])
    assert Goal(LOSS, "validation", target=0.5).score(run).has_exploded == is_lost
    assert distopt.compare(run, metric="loss")["time_to_hold_s"].item() < math.inf, "it holds its default target"


def tune(folder, rates):
    return distopt.tune(VALLEY, f"local.learning_rate={rates} trials=3", output=str(folder), progress=False)


@pytest.mark.slow
def test_a_tuning_chooses_the_fastest_rate_that_lasts_the_budget(tmp_path):
    result = tune(tmp_path, "0.1,0.18,0.5")
    assert result.table["setting"].item() == "local.learning_rate=0.18"
    (final,) = map(distopt.load, result.records[0].finals("synchronous"))
    assert final.evals["loss"].iloc[-1] < 0.02
    assert result.audit == ["note: trials that reached the target but were unstable do not count: 1 of synchronous"]
    assert tune(tmp_path, "0.1,0.18,0.5").table.equals(result.table)


@pytest.mark.slow
def test_a_rate_that_ends_at_the_target_by_luck_is_not_chosen_in_the_second_search(tmp_path, monkeypatch):
    def is_unstable(run):
        return run.config["local"]["learning_rate"] > 0.15 and not run.config["stop"]["hold"]

    monkeypatch.setattr("distopt.analysis.goal.is_unstable", is_unstable)
    assert tune(tmp_path, "0.1,0.18,0.5").table["setting"].item() == "local.learning_rate=0.1"


@pytest.mark.slow
def test_a_tuning_recommends_nothing_if_every_rate_explodes(tmp_path):
    result = tune(tmp_path, "0.4,0.5")
    assert result.table["setting"].item() == "no successful trial"
    assert "was stable for the whole budget" in str(result.findings[0])
    assert "unstable" in [finding.kind for finding in result.findings]


@pytest.mark.slow
def test_advice_recommends_a_rate_that_lasts_the_budget(tmp_path, capsys):
    arguments = [*VALLEY.split(), "local.learning_rate=0.1,0.18,0.5", "processes=1", f"output={tmp_path}"]
    assert main(["advise", *arguments, "--format", "json"]) == 0
    (row,) = json.loads(capsys.readouterr().out)
    assert "local.learning_rate=0.18 " in row["setting"]
    assert any("last the whole budget" in note for note in json.loads((tmp_path / "advice.json").read_text())["notes"])


@pytest.mark.parametrize(
    ("goal", "value", "kind", "is_objection"),
    [(TIME, math.inf, "unstable", True), (TIME, 5.0, "unhealthy", False), (FINAL, 0.9, "unhealthy", False)],
)
def test_the_audit_names_unstable_final_runs(goal, value, kind, is_objection):
    finals = (score(5.0), score(5.0), score(value, unstable=True, folder="tuning/agn-7"))
    searches = [search("agn", 5.0)._replace(final=finals)]
    standings = rank_searches(searches, goal)
    (finding,) = standings.findings
    assert finding.kind == kind
    assert finding.words.startswith("1 of 3 runs became unstable")
    assert standings.objections == [finding] * is_objection


def test_scores_of_the_former_format_are_read():
    stored = json.loads(json.dumps(["agn", 0, [], [], [], [score(5.0)[:-1]], 0, [], {}]))
    assert Tuned.from_json(stored, {"agn": "agn"}).final == (score(5.0),)


@pytest.mark.slow
def test_a_transferred_rate_that_explodes_is_not_chosen(tmp_path):
    shared = VALLEY.replace("model.curvatures=[1,10] ", "")
    workloads = {"gentle": "model.curvatures=[1,1]", "steep": "model.curvatures=[1,10]"}
    study = {"optimizers": ["synchronous"], "transfer": ["*"], "searches": 1, "trials": 2}
    study["workloads"] = {name: f"{shared} {own} local.learning_rate=0.1,0.5" for name, own in workloads.items()}
    (tmp_path / "study.yaml").write_text(json.dumps(study).replace(" optimizer=synchronous", ""))
    result = distopt.tune(str(tmp_path / "study.yaml"), output=str(tmp_path / "out"), progress=False)
    assert result.table["setting"].tolist() == ["local.learning_rate=0.5", "local.learning_rate=0.1"]
    (steep,) = result.records[1].searches
    assert [trial.scores[0].has_exploded for trial in steep.trials] == [True, False]

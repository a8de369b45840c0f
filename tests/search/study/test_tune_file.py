"""`distopt tune FILE`: a study with either goal, and the report of a tuning."""

import json
import shlex
import shutil
from pathlib import Path

import pandas as pd
import pytest

import distopt
from distopt.analysis.comparison.sources import gather
from distopt.cli import main
from distopt.config import compose
from distopt.report.comparison.compare import compare_runs
from distopt.report.labels import choose_names

PROBLEM = "launcher=sim model=booth dataset=none workers=2 steps=40 local=sgd local.learning_rate=0.02"
STUDY = f"""\
optimizers: [local_sgd optimizer.window=2, ./mine.py]
settings: {PROBLEM} optimizer.window=1 evaluate.points=2
trials: 1
seeds: 1
final_seeds: 1
workloads:
  final: target=null
  timed: target=5
"""
MINE = """
from distopt.optimizers.parts import DELTA, additive
from distopt.rules import DistributedOptimizer

def mine():
    return DistributedOptimizer(DELTA, additive())
"""


@pytest.mark.slow
def test_a_study_tunes_each_workload_for_its_own_goal(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("both.yaml").write_text(STUDY)
    Path("mine.py").write_text(MINE)
    assert main(["tune", "both.yaml", "--format", "json"]) == 0
    rows = pd.DataFrame(json.loads(capsys.readouterr().out)["rows"]).set_index(["workload", "optimizer"])
    alone = distopt.run(f"{PROBLEM} optimizer=averaging optimizer.window=2").evals["loss"].iloc[-1]
    assert rows.loc[("final", "local_sgd optimizer.window=2"), "final"] == pytest.approx(alone, rel=1e-4)
    assert rows.loc["timed", "time_to_target_s"].between(0, 1).all()
    assert pd.read_csv("study/both/ranking.csv")["workloads"].tolist() == [1, 1]
    assert "final (final)" in Path("study/both/study.md").read_text(encoding="utf-8")
    assert "mine" in Path("study/both/report.html").read_text(encoding="utf-8")
    fixed = pd.read_csv("study/both/workloads.csv").set_index(["workload", "optimizer"]).loc[("timed", "mine"), "fixed"]
    monkeypatch.chdir(tmp_path / "study")
    assert compose(shlex.split(fixed)).optimizer.name == f"{tmp_path}/mine.py:mine"


def test_the_options_of_a_study_need_one(capsys):
    assert main(["tune", "optimizer=agn", "--any-code"]) != 0
    assert "name its file first" in capsys.readouterr().err


@pytest.mark.slow
def test_a_method_without_final_runs_keeps_its_title(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("mine.py").write_text(MINE.replace("def mine", 'from distopt import titled\n@titled("My method")\ndef mine'))
    tuning = distopt.tune(PROBLEM, "optimizer=./mine.py trials=1 seeds=1 final_seeds=1", progress=False)
    shutil.rmtree("tuning")
    groups = compare_runs(gather([tuning])).groups
    assert not groups[0].runs
    assert choose_names(groups).name_contender("mine") == "My method"

"""The recipe for pretraining, by count, and its tutorial for a few steps."""

import runpy
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.datasets import Dataset
from distopt.errors import ConfigError
from distopt.training.building import build
from distopt.training.checks.runnable import require_runnable
from distopt.training.plan.division import steps_of
from distopt.training.spec.limits import Length
from scripts.tools.manual import DOCS, blocks, commands, write_sources

PAGE = DOCS / "tutorials" / "pretrain.md"
SHORT = ["launcher=sim", "tokens=20480", "evaluate.points=1", "dataset.vocabulary=257"]  # it writes no sample text


@pytest.fixture(autouse=True)
def in_readers_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_sources(PAGE)
    runpy.run_path("shards.py")
    Path("alike.yaml").write_text(*blocks(PAGE, "yaml"))


def test_the_tutorial_compares_three_methods_on_equal_tokens():
    baselines, own, compare, _, tune, predict, full_size = commands(PAGE)
    assert main([*baselines, *SHORT, "processes=1"]) == 0
    assert main([*own, *SHORT]) == 0
    assert main(compare) == 0
    runs = [distopt.load(file.parent) for file in Path("results").glob("*/run.json")]
    assert sorted(run.summary["updates"] for run in runs) == [2, 2, 40]
    assert {32 * run.commits["samples"].sum() for run in runs} == {20480}
    assert all(run.summary["validation_loss_final"] < np.log(256) - 1 for run in runs)

    assert main([*tune, *SHORT, "trials=1", "final_seeds=1", "processes=1"]) == 0
    assert len(pd.read_csv("study/alike/table.csv")) == 3
    assert predict[-1] == full_size[2] == "experiment=pretrain"


def test_its_own_optimizer_can_all_reduce():
    experiment = build(validate(compose(commands(PAGE)[1][1:])))
    assert experiment.all_reduces
    require_runnable(experiment)


@pytest.mark.parametrize("optimizer", ["synchronous", "diloco"])
def test_at_full_size_evaluation_costs_under_a_tenth_of_one_workers_training(optimizer):
    shard = (np.broadcast_to(np.uint16(0), (10**8 // 1024, 1025)),)
    data = Dataset("tokens", shard, shard, (1024,), 50304, "tokens")
    experiment = build(validate(compose(f"experiment=pretrain optimizer={optimizer}")), data)
    assert round(experiment.problem.parameters / 1e6) == 124
    assert experiment.budget.steps.tolist() == [5000] * 8
    bounds = experiment.evaluation_bounds
    evaluations = 1 + -(-experiment.budget.expected_updates // experiment.evaluation.every)
    assert evaluations * (bounds.train + bounds.validation) < 0.1 * 3 * 5000 * 64, "a gradient takes three passes"
    assert (evaluations, round(bounds.validation * 1024 / 1e6)) == (5, 13), "as the tutorial says"


def test_more_tokens_than_a_worker_can_count_in_steps_are_refused():
    with pytest.raises(ConfigError, match="tokens=4294967296: that is 2,147,483,648 steps of each worker"):
        steps_of(Length("tokens", 2**32), 1, 2, [10])

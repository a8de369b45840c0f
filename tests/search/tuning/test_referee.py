"""Real tunings: the final stage's runs, one worker's single search, and the referee's questions."""

import re
import shlex
import shutil
from pathlib import Path

import pytest

import distopt
from distopt.analysis.comparison.compare import compare_runs
from distopt.analysis.comparison.sources import gather
from distopt.analysis.repeat import repeat_run
from distopt.commands.tune import render_answer
from distopt.runs.results import load_all

pytestmark = pytest.mark.slow

NOISY = "launcher=sim model=quadratic model.noise=1 dataset=none workers=2 local=sgd optimizer.window=2 within=3"
NOISY += " steps=1000 metric=loss seeds=1"
PLACEBOS = """\
import jax
from distopt.optimizers.parts import DELTA
from distopt.rules import BARRIER, DistributedOptimizer, Result, ServerRule, Update

def step(commits, state):
    weights, average, count = state
    weights = jax.tree.map(lambda w, d: w + d.mean(0), weights, commits.message)
    return weights, jax.tree.map(lambda a, w: a + 9 / (count + 9) * (w - a), average, weights), count + 1

def begin(center, workers):
    return center, center, jax.numpy.float32(0)

def declared():
    def update(commits, state, center):
        state = step(commits, state)
        return Update(state[0], state)
    return DistributedOptimizer(DELTA, ServerRule(begin, update), BARRIER, result=Result(lambda state: state[1]))
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    "overrides",
    [
        "optimizer=averaging,./placebo.py:declared",
        "optimizer=averaging,./placebo.py:declared target=0.006 seed=100",
        "optimizer=averaging,./placebo.py:declared target=null",
    ],
)
def test_a_placebo_that_averages_its_weights_never_wins_without_the_remark(overrides):
    Path("placebo.py").write_text(PLACEBOS)
    result = distopt.tune(NOISY, "local.learning_rate=0.05,0.1 trials=2 target=0.005", overrides, progress=False)
    screen = " ".join(render_answer(result).split())
    assert "declared leads." in screen
    assert result.winner is None
    remedy = re.search(r"averaged weights.*?; rank by them with (\S+ \S+)", screen)[1]
    assert remedy == "evaluate.average=polynomial metric=average_loss"


def test_one_worker_is_searched_once_and_the_final_stage_resumes_without_runs():
    overrides = f"{NOISY} optimizer=sequential,averaging cluster=homogeneous,wan,stragglers"
    overrides += " model.noise=0.3 within=1 target=0.05 seeds=3 local.learning_rate=0.02,0.05 trials=2"
    result = distopt.tune(overrides, progress=False)
    alone = result.table.query("optimizer == 'sequential'").set_index("cluster")["time_to_target_s"]
    assert alone["homogeneous"] == alone["wan"] != alone["stragglers"]
    runs, _ = load_all(["tuning"])
    assert {run.config["cluster"]["name"] for run in runs if run.optimizer == "sequential"} == {
        "homogeneous",
        "stragglers",
    }
    (group,) = compare_runs(gather([result])).groups
    for alone in (each for each in group.configurations if each.name == "sequential"):
        shared = alone.runs[0]
        again = distopt.run(shlex.join(repeat_run(shared)[2:]))
        assert again.config["cluster"]["name"] == alone.record.cluster
        assert again.evals[["time_s", "loss"]].equals(shared.evals[["time_s", "loss"]])

    searches = [search for record in result.records for search in record.searches if search.chosen]
    assert {len(search.final) for search in searches} == {6}
    assert min(run.time_s for search in searches for run in search.final) >= 1
    assert min(run.time_s for search in searches for run in search.added) < 0.8
    assert distopt.compare("tuning")["time_to_hold_s"].tolist() == result.table["time_to_target_s"].tolist()

    for folder in Path("tuning").glob("cluster-*"):
        shutil.rmtree(folder)
    again = distopt.tune(overrides, progress=False)
    assert (again.table.equals(result.table), again.findings) == (True, result.findings)
    assert not list(Path("tuning").glob("cluster-*"))

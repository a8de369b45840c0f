"""Under `stop.seconds`, every launcher and exchange mode spaces its evaluations by time."""

import numpy as np
import pytest

import distopt
from distopt.training.plan.cadence import Cadence
from tests.marks import threads

BOOTH = "model=booth dataset=none local=sgd local.learning_rate=0.001 workers=2 stop.seconds=3 evaluate.points=10"


def marked(cadence, seconds):
    return [update for update in range(1, 13) if cadence.due(update, update * seconds)]


def test_the_budget_that_runs_out_faster_decides():
    assert marked(Cadence(4), 9.0) == marked(Cadence(4, 100.0), 1.0) == [4, 8, 12]
    assert marked(Cadence(None, 2.5), 1.0) == marked(Cadence(4, 2.5), 1.0) == [3, 5, 8, 10]


def test_the_first_question_about_an_update_decides():
    cadence = Cadence(None, 1.0)
    assert [cadence.due(*asked) for asked in ((1, 0.9), (1, 1.1), (2, 1.2), (1, 5), (2, 5))] == [0, 0, 1, 0, 1]


@pytest.mark.slow
@pytest.mark.parametrize("more", ["optimizer.window=15", "optimizer.window=2 steps=1000000"])
def test_in_simulation_the_first_update_of_every_interval_is_evaluated(tmp_path, more):
    run = distopt.run(f"launcher=sim optimizer=averaging {BOOTH} {more} output={tmp_path}")
    times = run.commits["time_s"].unique()
    assert run.evals["time_s"].tolist() == [0, *times[np.searchsorted(times, 0.3 * np.arange(1, 11))]]


@pytest.mark.slow
@pytest.mark.ray
@pytest.mark.parametrize(
    "mode",
    [
        threads("optimizer=dpsgd"),
        threads("launcher.servers=2 launcher.consistency=per_shard"),
        threads("optimizer=adag"),
        "optimizer=averaging launcher.exchange=allreduce",
        threads("optimizer=hierarchical"),
    ],
)
def test_on_ray_every_interval_with_updates_has_an_evaluation(tmp_path, mode):
    run = distopt.run(f"{BOOTH} {mode} output={tmp_path}")
    assert run.status == "stopped"
    times, evaluated = run.commits.groupby("update")["time_s"].max(), run.evals["update"].to_numpy()
    firsts = times.index[np.diff(times.to_numpy() // 0.3, prepend=0) > 0].to_numpy()
    apart = np.abs(evaluated[1:-1, None] - firsts)
    assert len(evaluated) > 3
    assert apart.min(axis=1).max() <= 2  # shards and gossip decide when an update begins
    assert np.abs(evaluated[:, None] - firsts).min(axis=0).max() <= 2

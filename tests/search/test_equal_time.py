"""A sweep that ranks times gives all its runs the same time, unless it is given a budget."""

import pytest

import distopt
from distopt.config import combine
from distopt.search.equal_time import plan_sweep_time

pytestmark = pytest.mark.slow

TASK = "model=logistic cluster.step.cv=0 cluster.network.up.latency_s=0.04 cluster.network.collective=server"
BOTH = "optimizer=synchronous,averaging"
SECONDS = 450 * (0.01 + 0.04)  # 40 epochs of 360 samples on each worker are 450 steps


def plan(words):
    return {key: float(value) for key, value in plan_sweep_time(combine(f"{TASK} {words}".split()), None).items()}


@pytest.mark.parametrize("words", ["", "seed=3,4", "target=0.9", "metric=loss cost=time", "schedule=cosine"])
def test_all_get_the_time_of_the_first_and_the_evaluations_of_a_tuning(words):
    expected = {"stop.seconds": SECONDS, "evaluate.start": SECONDS / 100, "evaluate.growth": 1.07}
    assert plan(f"{BOTH} {words}") == pytest.approx(expected)


@pytest.mark.parametrize(
    "words",
    [
        *("epochs=40", "steps=10", "stop.updates=5", "stop.seconds=1,2", "stop.seconds=1 epochs=3"),
        *("metric=loss", "cost=bytes", "schedule=cosine schedule.clock=share optimizer=adag,agn"),
        "optimizer=adag seed=0,1",
    ],
)
def test_a_given_budget_stands_and_so_do_the_epochs_where_no_times_are_compared(words):
    assert plan(words if "optimizer" in words else f"{BOTH} {words}") == {}


def test_given_seconds_are_evaluated_alike_and_given_evaluations_stand():
    assert plan(f"{BOTH} stop.seconds=5") == {"evaluate.start": 0.05, "evaluate.growth": 1.07}
    assert plan(f"{BOTH} evaluate.points=3") == {"stop.seconds": SECONDS}


@pytest.mark.ray
def test_real_runs_get_the_time_of_a_pilot_that_is_made_once_and_not_compared(tmp_path):
    words = f"launcher=ray model=logistic workers=2 {BOTH} evaluate.points=2 output={tmp_path}"
    runs, again = distopt.sweep(words), distopt.sweep(words)
    (pilot,) = map(distopt.load, tmp_path.glob(".pilots/2*"))
    assert (pilot.optimizer, pilot.config["epochs"]) == ("synchronous", 40)
    assert [run.config["stop"]["seconds"] for run in runs] == pytest.approx([pilot.summary["time_s"]] * 2, rel=1e-3)
    assert [run.folder for run in again] == [run.folder for run in runs]
    assert len(distopt.compare(tmp_path)) == 2


def test_real_runs_whose_schedule_needs_its_steps_keep_their_epochs():
    assert not plan_sweep_time(combine(["launcher=ray", "schedule=cosine", BOTH]), None)


def test_a_sweep_trains_for_that_time_and_more_seeds_reuse_its_runs(tmp_path):
    runs = distopt.sweep(TASK, BOTH, "evaluate.points=2", output=str(tmp_path))
    assert [run.summary["time_s"] for run in runs] == pytest.approx([SECONDS] * 2, abs=0.15)
    again = distopt.sweep(TASK, BOTH, "evaluate.points=2 seed=1,0", output=str(tmp_path))
    assert {run.folder for run in runs} < {run.folder for run in again}

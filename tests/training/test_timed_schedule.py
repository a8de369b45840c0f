"""A schedule spans `stop.seconds` in simulation, and one without an end needs no budget."""

import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.search.equal_time import can_span_seconds

pytestmark = pytest.mark.slow

BOWL = "model=booth dataset=none workers=4 local=sgd local.learning_rate=0.002 evaluate.points=2"
EVEN = f"{BOWL} launcher=sim cluster.step.cv=0 stop.seconds=0.395"  # so 40 steps of 10 ms


@pytest.mark.parametrize("method", ["synchronous", "averaging", "dpsgd", "diloco schedule.clock=samples"])
def test_a_decay_over_seconds_is_that_over_the_steps_which_fit(tmp_path, method):
    words = f"{EVEN} schedule=cosine schedule.warmup=0.1 optimizer={method}"
    timed = distopt.run(words, output=str(tmp_path))
    counted = distopt.run(words.replace("stop.seconds=0.395", "steps=40"), output=str(tmp_path))
    np.testing.assert_allclose(timed.commits["loss"], counted.commits["loss"], rtol=1e-5)
    assert timed.evals["loss"].iloc[-1] == pytest.approx(counted.evals["loss"].iloc[-1], rel=1e-5)


def test_it_ends_with_an_irregular_run_and_is_replayed(tmp_path):
    run = distopt.run(BOWL, "cluster=wan optimizer=adag schedule=cosine stop.seconds=8", output=str(tmp_path))
    assert [warning for warning in run.info["warnings"] if "schedule" in warning] == []
    assert main(["replay", str(run.folder)]) == 0


def test_durations_that_do_not_fit_into_the_time_are_refused(tmp_path):
    with pytest.raises(ConfigError, match=r"stop.seconds=0.395: schedule.warmup 50: longer .* has 40 steps"):
        distopt.run(EVEN, "optimizer=averaging schedule=cosine schedule.warmup=50", output=str(tmp_path))


def test_a_run_that_a_target_ends_early_is_told_its_length_in_steps(tmp_path):
    words = "optimizer=averaging optimizer.window=2 schedule=cosine evaluate.every=1 stop.loss=400"
    run = distopt.run(EVEN, words, output=str(tmp_path))
    assert f"set schedule.length={2 * run.summary['updates']}" in " ".join(run.info["warnings"])


@pytest.mark.parametrize(("warmup", "is_told"), [(10, False), (100, True)])
def test_a_schedule_without_an_end_warns_only_of_its_warm_up(tmp_path, warmup, is_told):
    words = f"optimizer=averaging schedule=inverse_sqrt schedule.warmup={warmup}"
    run = distopt.run(EVEN, words, output=str(tmp_path))
    assert ["ended in the warm-up" in each for each in run.info["warnings"] if "schedule" in each] == [True] * is_told


@pytest.mark.parametrize(
    ("words", "can_span"),
    [
        ("launcher=sim schedule=wsd", True),
        ("launcher=sim schedule=wsd schedule.clock=share", False),
        ("launcher=ray schedule=wsd", False),
        ("launcher=ray schedule=warmup schedule.warmup=10", True),
        ("launcher=ray schedule=warmup schedule.warmup=0.1", False),
    ],
)
def test_a_search_knows_which_schedules_span_seconds(words, can_span):
    assert can_span_seconds(validate(compose(f"{BOWL} steps=100 {words}"))) == can_span

"""Early stopping: evaluations spaced by time, a target that must hold, a deadline; and a budget that was too small."""

import numpy as np
import pytest

import distopt
from distopt.errors import ConfigError
from distopt.report.ends import summary

BOOTH = "launcher=sim model=booth dataset=none local=sgd local.learning_rate=0.01 optimizer=synchronous workers=2"
TIMED = f"{BOOTH} cluster.step.law=deterministic stop.seconds=20 evaluate.start=0.5 evaluate.growth=1.2"


@pytest.mark.slow
def test_evaluations_are_spaced_geometrically(tmp_path):
    times = distopt.run(f"{TIMED} stop.seconds=3 output={tmp_path}").evals["time_s"].to_numpy()
    assert times[1:-1] == pytest.approx(0.5 * 1.2 ** np.arange(10), abs=0.011)


@pytest.mark.slow
def test_a_target_must_hold(tmp_path):
    at_once, held = (distopt.run(f"{TIMED} stop.loss=0.1 stop.hold={hold} output={tmp_path}") for hold in ("null", 2))
    assert 2 <= held.summary["time_s"] / at_once.summary["time_s"] <= 2.4
    assert f"held since {at_once.summary['time_s']:.4g} s" in held.info["reason"]


@pytest.mark.slow
def test_a_deadline_ends_only_a_run_that_is_not_at_the_target(tmp_path):
    late, early = (
        distopt.run(f"{TIMED} stop.loss={x} stop.hold=4 stop.deadline=1 output={tmp_path}") for x in (1e-9, 1)
    )
    assert late.info["reason"] == "stop.deadline=1 passed without the target"
    assert 1 <= late.summary["time_s"] <= 1.2
    assert early.summary["time_s"] >= 2


def test_holding_needs_a_target(tmp_path):
    with pytest.raises(ConfigError, match=r"stop\.hold=2: needs a target"):
        distopt.run(f"{TIMED} stop.hold=2 output={tmp_path}")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("budget", "named"),
    [
        ("steps=8", "steps=8"),
        ("stop.updates=8", "stop.updates=8"),
        ("steps=400", None),
        ("steps=400 stop.loss=200", None),
    ],
)
def test_a_run_that_ends_while_it_improves_fast_names_its_budget(budget, named, tmp_path):
    run = distopt.run(f"{BOOTH} {budget} output={tmp_path}")
    warnings = distopt.load(run.folder).info["warnings"]
    assert [f"train for longer than {named}," in warning for warning in warnings] == [True] * bool(named)
    assert ("still falling" in summary(run)) == bool(named)

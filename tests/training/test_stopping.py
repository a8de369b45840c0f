"""The stop policy, the stored form of its answers, and its state in the checkpoints of both training loops."""

import pytest

import distopt
from distopt.launchers.saved_state import LoopState
from distopt.records import Metric
from distopt.runner.kept import ActiveRun
from distopt.runs.stops import ABORTED, CAUSES_BY_SETTING, DONE, SIGNALLED, Cause, Stop, read_stop
from distopt.training.evaluation.stopping import StopPolicy
from distopt.training.plan.evaluations import Goal
from distopt.training.spec.limits import StopCriteria
from tests.marks import threads


def test_every_stop_is_read_back_from_its_status_and_reason():
    stops = [DONE, SIGNALLED, ABORTED]
    stops += [Stop.at_setting(key, 0.5, "reached") for key in CAUSES_BY_SETTING]
    stops += [Stop(cause, "stop.updates=3 is quoted") for cause in (Cause.DIVERGENCE, Cause.FAILURE)]
    stops += [Stop(Cause.STALL, "no worker returns")]
    assert {stop.cause for stop in stops} == set(Cause)
    assert [read_stop(stop.status, stop.reason) for stop in stops] == stops
    assert read_stop("running", None) is None


def test_a_limit_stops_the_update_that_reaches_it():
    policy = StopPolicy(StopCriteria(updates=5, seconds=2.0))
    assert policy.check_update(4, 1.9) is None
    assert policy.check_update(5, 1.9).reason == "stop.updates=5 reached"
    assert policy.check_update(4, 2.0).reason == "stop.seconds=2.0 reached"


def test_a_missed_target_starts_the_hold_over():
    policy = StopPolicy(StopCriteria(hold=2), [Goal(Metric("loss", "lower"), 1.0, "stop.loss")])
    losses_by_time = {1.0: 0.9, 1.5: 1.1, 3.0: 0.9, 5.9: 0.8, 6.0: 0.8}
    rows = [{"split": "validation", "time_s": time_s, "loss": loss} for time_s, loss in losses_by_time.items()]
    *earlier, last = [policy.check_evaluation([row]) for row in rows]
    assert earlier == [None] * 4
    assert last.reason.endswith("held since 3 s")


@pytest.mark.slow
@pytest.mark.parametrize("launcher", ["launcher=sim launcher.width=1", threads("launcher=ray")])
def test_a_resumed_run_remembers_since_when_its_target_has_held(tmp_path, monkeypatch, launcher):
    write = ActiveRun.write
    held_since = []

    def abort_at_a_checkpoint_on_target(self, news):
        write(self, news)
        if news.checkpoint and (time_s := LoopState.read(news.checkpoint).held_since):
            held_since.append(time_s)
            raise KeyboardInterrupt

    monkeypatch.setattr(ActiveRun, "write", abort_at_a_checkpoint_on_target)
    problem = "model=booth dataset=none local=sgd local.learning_rate=0.01 optimizer=synchronous workers=2"
    stopping = "stop.updates=20000 stop.loss=10 stop.hold=1e6 evaluate.every=20 checkpoint.every=40"
    with pytest.raises(KeyboardInterrupt):
        distopt.run(launcher, problem, stopping, f"output={tmp_path} name=run")
    with pytest.raises(KeyboardInterrupt):
        distopt.run(f"resume={tmp_path / 'run'}")
    first_on_target_s = distopt.load(tmp_path / "run").evals.query("loss <= 10")["time_s"].min()
    assert held_since == [first_on_target_s] * 2

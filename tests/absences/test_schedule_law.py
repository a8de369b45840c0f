"""The learning rate follows the schedule at the steps taken, over the steps that the run takes."""

import numpy as np
import pytest

import distopt
from distopt.cli import main
from distopt.training.schedule.clock import Pacing, ScheduleClock
from distopt.training.schedule.progress import NO_PROGRESS
from tests.absences.tools import CONTINUE, COSINE, ENGINES, RATE, ROUNDS, build_task, list_overrides, write_trace
from tests.clients.tools import built, trained

pytestmark = pytest.mark.vectorized

#: each gives 20 rounds without outages
ENDS = {
    "budget": "stop.updates=null budget=per_worker",
    "shared": "stop.updates=20 budget=shared",
    "updates": "stop.updates=20 budget=per_worker",
    "seconds": "stop.updates=null stop.seconds=0.595 cluster.step.law=deterministic budget=per_worker",
}
CLOCKS = {
    "steps": "optimizer=averaging",
    "share": "optimizer=averaging schedule.clock=share",
    "samples": "optimizer=averaging schedule.clock=samples",
    "length": "optimizer=averaging schedule.length=60",
    "server": "optimizer=synchronous",
    "epochs": "optimizer=fedavg clients.epochs=3",
}
FOLDS = ["mean", "median"]


def draw_outages(folder, seed):
    """Return a trace with a late joiner, a departure and two other absences; for odd seeds in seconds."""
    rng = np.random.default_rng(seed)
    late, departing, *others = rng.permutation(4)
    unit = 0.03 if seed % 2 else 1
    rows = [f"{late},0,{unit * rng.integers(2, 9)}", f"{departing},{unit * rng.integers(5, 15)},"]
    for worker in others:
        start = rng.integers(1, 12)
        rows.append(f"{worker},{unit * start},{unit * (start + rng.integers(1, 6))}")
    if seed % 2:
        return f"{write_trace(folder, ' '.join(rows))} {CONTINUE} cluster.failures.mean_time_s=1"
    return write_trace(folder, " ".join(rows), ROUNDS)


def assert_rates_follow_steps(commits, covered=1.0):
    steps = commits.groupby("update")["steps"].sum()
    share = (steps.cumsum() - steps)[commits["update"]] / steps.sum()
    np.testing.assert_allclose(commits["rate"], RATE * (1 + np.cos(np.pi * covered * share)) / 2, atol=1e-6)


@pytest.mark.slow
@pytest.mark.parametrize("fold", FOLDS)
@pytest.mark.parametrize("end", ENDS)
def test_with_every_fold_and_end(tmp_path, fold, end):
    for seed in range(4):
        overrides = f"optimizer=averaging steps=60 {COSINE} fold={fold} {ENDS[end]} {draw_outages(tmp_path, seed)}"
        assert_rates_follow_steps(trained(build_task(overrides)).commits)


@pytest.mark.slow
@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("clock", CLOCKS)
def test_on_every_clock(tmp_path, clock, engine):
    overrides = f"{CLOCKS[clock]} steps=60 {COSINE} {ENDS['updates']} {draw_outages(tmp_path, 4)} {ENGINES[engine]}"
    assert_rates_follow_steps(trained(build_task(overrides)).commits)


@pytest.mark.slow
def test_a_stop_halfway_through_the_budget_covers_half_the_schedule_with_and_without_outages(tmp_path):
    for outages in ("", draw_outages(tmp_path, 0)):
        commits = trained(build_task(f"optimizer=averaging steps=120 stop.updates=20 {COSINE} {outages}")).commits
        assert_rates_follow_steps(commits, covered=0.5)


@pytest.mark.slow
def test_gossip_that_waits_for_an_outage_completes_its_schedule_in_time(tmp_path):
    overrides = f"optimizer=dpsgd steps=60 {COSINE} {ENDS['seconds']} {write_trace(tmp_path, '1,0.1,0.3')}"
    assert_rates_follow_steps(trained(build_task(overrides)).commits)


@pytest.mark.slow
def test_a_fold_that_ends_with_the_smallest_shard_completes_its_schedule():
    overrides = f"optimizer=averaging optimizer.window=2 fold=median local=sgd local.learning_rate={RATE} {COSINE}"
    overrides += " budget=per_worker"
    assert_rates_follow_steps(trained(built(f"{overrides} epochs=20 stop.updates=null launcher.width=1")).commits)


@pytest.mark.slow
@pytest.mark.parametrize("end", ENDS)
def test_the_law_fails_if_the_schedule_keeps_its_length_without_outages(tmp_path, monkeypatch, end):
    overrides = f"optimizer=averaging steps=60 {COSINE} {ENDS[end]} {draw_outages(tmp_path, 0)}"
    monkeypatch.setattr("tests.clients.tools.fit_schedule", lambda experiment: experiment)
    with pytest.raises(AssertionError, match="Not equal to tolerance"):
        assert_rates_follow_steps(trained(build_task(overrides)).commits)


def test_a_window_is_paced_for_as_many_workers_as_the_last_round_had():
    clock = ScheduleClock("steps", Pacing.from_limits([9] * 4), first_round_size=3)
    assert clock.read(NO_PROGRESS) == (0, 0.75)
    assert clock.read(NO_PROGRESS.add_update({0: 3, 2: 3})) == (1.5, 0.5)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["averaging", "synchronous"])
def test_a_run_replays_and_trains_for_longer(tmp_path, capsys, name):
    overrides = f"optimizer={name} steps=60 {COSINE} {ENDS['seconds']} {draw_outages(tmp_path, 1)} output={tmp_path}"
    first = distopt.run(list_overrides(f"{overrides} checkpoint.every=3"))
    assert main(["replay", str(first.folder)]) == 0
    assert capsys.readouterr().out.startswith("identical")
    assert_rates_follow_steps(distopt.run([f"resume={first.folder}", "stop.seconds=null"]).commits)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("overrides", "finding"),
    [
        ("optimizer=averaging stop.updates=3", "after 15% of the schedule, in the warm-up"),
        ("optimizer=synchronous stop.updates=10", "at 1 of the peak learning rate instead of 0"),
        ("optimizer=averaging stop.updates=null", None),
        ("optimizer=downpour stop.updates=null budget=shared optimizer.window=10", None),
    ],
)
def test_a_finished_run_warns_of_an_incomplete_schedule_with_a_remedy_that_works(tmp_path, overrides, finding):
    def list_warnings(*more):
        run = distopt.run([*list_overrides(f"steps=60 schedule=wsd schedule.warmup=0.2 {overrides}"), *more])
        return [warning for warning in run.info["warnings"] if "schedule" in warning]

    warnings = list_warnings(f"output={tmp_path}")
    assert len(warnings) == bool(finding)
    if finding:
        assert finding in warnings[0]
        assert list_warnings(f"output={tmp_path}", warnings[0].split()[-1]) == []

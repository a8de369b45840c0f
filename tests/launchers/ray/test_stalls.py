"""A worker that answers pings and makes no progress: what is a stall, who is named, and how the run ends."""

import asyncio
import threading
import time
from functools import wraps

import pytest

import distopt
from distopt.launchers.ray import driver, worker_actor
from distopt.launchers.ray.hosts import liveness
from distopt.launchers.ray.modes.allreduce.replicated_rule import ReplicatedRule
from distopt.launchers.ray.remote import Location
from distopt.launchers.ray.stalls import Stall, StallTimer
from distopt.launchers.ray.transport import sockets
from distopt.launchers.ray.worker_loop import WorkerLoop
from distopt.runner.kept import ActiveRun
from tests.launchers.ray.fake_actors import FakeActor, replace_ray, watch_teams
from tests.launchers.ray.gossip import same_center
from tests.launchers.ray.thread_group import replace_group

TASK = "model=booth dataset=none workers=2 launcher.workers_per_actor=1 steps=16 optimizer.window=2 evaluate.points=1"


@pytest.fixture
def clock(monkeypatch):
    now = [1000.0]
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    yield now
    monkeypatch.undo()


@pytest.mark.parametrize(
    ("earlier", "limit_s"),
    [([], 1205), ([(0.1, 1)], 120), ([(100, 1), (1, 1)], 1005), ([(10, 0.1)], 1005)],
    ids=["first", "fast", "straggler", "short window"],
)
def test_a_stall_exceeds_both_the_timeout_and_the_usual_time_by_far(clock, earlier, limit_s):
    timer = StallTimer(3, timeout_s=120, compile_s=5)
    for seconds, share in earlier:
        with timer.timing(lambda share=share: share):
            clock[0] += seconds
    clock[0] += 10**6  # an exchange over a slow link
    assert timer.find_stall() is None

    def wait_for_reply():
        clock[0] += 10**6
        assert timer.find_stall() is None

    with timer.timing():
        clock[0] += limit_s - 1
        timer.wait_untimed(wait_for_reply)
        assert timer.find_stall() is None
        clock[0] += 2
        assert timer.find_stall()[:2] == (3, limit_s)


WINDOW, FIRST, COLLECTIVE = Stall(0, 120, 1, False), Stall(0, 1200, None, False), Stall(0, 120, 1, True)


@pytest.mark.parametrize(
    ("reported", "named", "lost"),
    [
        ([COLLECTIVE, WINDOW], [1], [1]),
        ([COLLECTIVE, None], [], []),
        ([COLLECTIVE, COLLECTIVE], [0], [0]),
        ([None, FIRST], [1], []),
    ],
    ids=["window", "waiting for a straggler", "collective", "first window"],
)
def test_only_the_worker_that_holds_up_the_others_is_named(monkeypatch, clock, reported, named, lost):
    replace_ray(monkeypatch)
    monkeypatch.setattr(sockets, "warnings", set())
    answers = [
        Location("there", 1, f"10.0.0.{worker}", stalls=[stall._replace(worker=worker)] if stall else [])
        for worker, stall in enumerate(reported)
    ]
    monitor = watch_teams(*([FakeActor(ping=answer)] for answer in answers))
    for _ in range(4):
        clock[0] += 2
        assert monitor.collect_failures(0) == []
    assert monitor.has_stall() == bool(named)
    assert [each.partition(" is ")[0] for each in sockets.warnings] == [f"worker {k} on host 10.0.0.{k}" for k in named]
    monitor.loses_stalled = True
    failures = monitor.collect_failures(0)
    assert [team.workers[0] for team, _ in failures] == lost
    assert all(f"(host 10.0.0.{team.workers[0]})" in failure.reason for team, failure in failures)
    assert monitor.collect_failures(0) == [], "the others only wait for the lost one"


def test_the_monitor_knows_when_an_upload_last_advanced(monkeypatch, clock):
    replace_ray(monkeypatch)
    actor = FakeActor()
    monitor = watch_teams([actor])
    for sent_bytes in (0, 5, 9, 9, 9):
        actor.answers["ping"] = Location("there", 1, sent_bytes=sent_bytes)
        clock[0] += 10
        monitor.collect_failures(0)
    assert clock[0] - monitor.sent_at == 20


@pytest.fixture
def jam(monkeypatch):
    """Let a task be stalled as soon as it calls the returned function, and no other however long it takes."""
    is_over = threading.Event()
    timing = StallTimer.timing
    local = threading.local()

    def note_timer(timer, *given):
        local.timer = timer
        return timing(timer, *given)

    def block():
        local.timer._began -= 10**6
        is_over.wait()
        raise MemoryError  # a thread outlives the kill of its actor

    monkeypatch.setattr(StallTimer, "timing", note_timer)
    monkeypatch.setattr(liveness, "PING_S", 0)
    monkeypatch.setattr(liveness.WatchedActor, "kill_process", lambda actor: None)  # it is that of the test
    yield block
    is_over.set()


def jam_third_window(monkeypatch, jam):
    compute = WorkerLoop._compute_window
    windows = []

    def compute_or_jam(loop, worker, *given):
        windows.extend([worker] if worker == 1 else [])
        return jam() if worker == 1 and len(windows) == 3 else compute(loop, worker, *given)

    monkeypatch.setattr(WorkerLoop, "_compute_window", compute_or_jam)


@pytest.mark.slow
@pytest.mark.threads
def test_a_stalled_worker_is_warned_of_and_does_not_hold_up_a_stop(tmp_path, monkeypatch, jam):
    jam_third_window(monkeypatch, jam)
    warnings = []
    monkeypatch.setattr(ActiveRun, "warn", lambda run, warning: warnings.append(warning))
    monkeypatch.setattr("distopt.system.signals.Interrupt.__call__", lambda _: "stalled" in " ".join(warnings))
    run = distopt.run(f"{TASK} optimizer=diloco launcher.on_stall=warn", output=tmp_path)
    assert any(each.startswith("worker 1 on host 127.0.0.1 is stalled: its window takes over") for each in warnings)
    assert run.commits["update"].max() == 2
    warnings.clear()  # or the second run is interrupted too
    same_center(run, distopt.run(f"{TASK} optimizer=diloco stop.updates=2", output=tmp_path))


@pytest.mark.slow
@pytest.mark.threads
def test_by_default_a_stall_ends_the_run_with_a_checkpoint(tmp_path, monkeypatch, jam):
    words = f"{TASK} optimizer=diloco"
    undisturbed = distopt.run(words, output=tmp_path)
    jam_third_window(monkeypatch, jam)
    assert "worker 1 is stalled" in distopt.run(words, output=tmp_path).info["reason"]
    resumed = distopt.run(words, output=tmp_path)
    assert [entry["update"] for entry in resumed.info["resumed"]] == [2]
    same_center(resumed, undisturbed)


@pytest.mark.slow
@pytest.mark.threads
def test_a_stalled_worker_can_be_replaced(tmp_path, monkeypatch, jam):
    words = f"{TASK} optimizer=diloco launcher.on_worker_loss=replace"
    undisturbed = distopt.run(words, output=tmp_path)
    jam_third_window(monkeypatch, jam)
    run = distopt.run(words, output=tmp_path)
    assert run.events[["worker", "kind"]].to_numpy().tolist() == [[1, "lost"], [1, "replaced"]]
    assert run.events["reason"][0].startswith("worker 1 is stalled")
    same_center(run, undisturbed)


@pytest.mark.slow
@pytest.mark.threads
def test_a_stuck_collective_on_stuck_devices_still_ends_with_a_model(tmp_path, monkeypatch, jam):
    """The survivor cannot upload its center, and no actor can evaluate."""
    replace_group(monkeypatch, workers=2)
    combine = ReplicatedRule.combine_messages

    def jam_round_5(rule, message, number, counts):
        return jam() if number == 5 else combine(rule, message, number, counts=counts)

    async def wait_for_ever(*_):
        await asyncio.Event().wait()

    def shorten_deadlines(running, *given, make=driver.Driver):
        made = make(running, *given)
        made._faults = made._faults._replace(timeout_s=0.05)
        return made

    monkeypatch.setattr(ReplicatedRule, "combine_messages", jam_round_5)
    monkeypatch.setattr(driver, "SETTLE_S", 0)
    monkeypatch.setattr("distopt.launchers.ray.launch.Driver", shorten_deadlines)
    for service, call in [
        (worker_actor.WorkerService, "upload_snapshots"),
        (worker_actor.EvaluatorService, "evaluate"),
    ]:
        monkeypatch.setattr(service, call, wraps(getattr(service, call))(lambda *given: wait_for_ever(*given)))
    words = f"{TASK} optimizer=diloco evaluate.every=3"
    run = distopt.run(f"{words} launcher.exchange=allreduce", output=tmp_path)
    assert run.status == "failed"
    assert "its collective, which all workers have entered" in run.info["reason"]
    assert run.events[["worker", "kind"]].to_numpy().tolist() == [[0, "lost"]]
    assert "model.npz has the center of update 3" in run.info["reason"]
    assert (run.folder / "model.npz").is_file()

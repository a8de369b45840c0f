"""Who is gone: actors that died, that raised, and that have been silent; an answer that got lost is asked for again."""

import signal

import pytest
from ray.exceptions import ActorDiedError, ActorUnavailableError, GetTimeoutError, RayTaskError

from distopt.launchers.ray.hosts import liveness
from distopt.launchers.ray.remote import Location
from distopt.launchers.ray.transport.link import DriverLink, Lost, describe_failure
from tests.launchers.ray.fake_actors import TIMEOUT, FakeActor, replace_ray, watch_teams


@pytest.fixture
def signals(monkeypatch):
    return replace_ray(monkeypatch)


@pytest.fixture
def clock(monkeypatch):
    now = [1000.0]
    monkeypatch.setattr(liveness.time, "monotonic", lambda: now[0])
    yield now
    monkeypatch.undo()


def test_a_group_that_is_done_is_not_gone(signals):
    actor = FakeActor(train=None)
    monitor = watch_teams([actor])
    assert monitor.collect_failures(0) == []
    assert not monitor.is_anyone_training
    assert not actor.is_killed


@pytest.mark.parametrize(
    ("error", "own"), [(ActorDiedError(), False), (RayTaskError("train", "ValueError: no", ValueError("no")), True)]
)
def test_a_group_that_died_is_told_from_one_that_raised(error, own, signals, clock):
    monitor = watch_teams([FakeActor(train=error)])
    [(team, failure)] = monitor.collect_failures(0)
    assert (team.workers, failure.is_own_error) == ([0], own)
    assert type(error).__name__ in failure.reason or "ValueError: no" in failure.reason
    assert not monitor.is_anyone_training


def test_an_end_that_got_lost_is_asked_for_again(signals, clock):
    actor = FakeActor(train=ActorUnavailableError("a reply got lost", None))
    monitor = watch_teams([actor])
    assert monitor.collect_failures(0) == []
    assert actor.asked.count("train") == 2
    actor.answers["train"] = None
    assert monitor.collect_failures(0) == []
    assert not monitor.is_anyone_training


def test_silence_counts_as_loss_and_cannot_be_broken(signals, clock):
    actor = FakeActor(ping=Location("here", 4711))
    monitor = watch_teams([actor])
    for _ in range(10):
        clock[0] += TIMEOUT / 2
        assert monitor.collect_failures(0) == []
    clock[0] += 2 * TIMEOUT  # the driver did not look, but it was answered
    assert monitor.collect_failures(0) == []
    del actor.answers["ping"]
    clock[0] += TIMEOUT + 2
    [(_, failure)] = monitor.collect_failures(0)
    assert failure == ("silent for launcher.timeout=60 seconds", False, False)
    assert actor.is_killed
    assert signals == [(4711, signal.SIGKILL)]


def test_an_actor_that_could_not_be_made_says_why():
    told = 'Traceback (most recent call last):\n  File "host.py", line 38, in __init__\n    made()\nKeyError: "x"'
    error = ActorDiedError(RayTaskError("WorkerHost.__init__", told, KeyError("x"), pid=1, ip="host"))
    assert describe_failure(error) == 'KeyError: "x"'
    assert describe_failure(ActorDiedError()).startswith("ActorDiedError: The actor died")


def test_a_frozen_server_names_the_timeout(monkeypatch):
    def wait_in_vain(*_):
        raise GetTimeoutError("Get timed out")

    monkeypatch.setattr(DriverLink, "_call_once", wait_in_vain)
    with pytest.raises(Lost, match=r"no answer within launcher\.timeout=7 seconds"):
        DriverLink(None, 7).call(None)

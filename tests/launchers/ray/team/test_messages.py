"""What a leader and its followers tell each other, and how the driver watches them, without processes."""

import asyncio
import signal
import threading
from queue import SimpleQueue
from types import SimpleNamespace

import pytest
from ray.exceptions import ActorDiedError, RayTaskError

from distopt.launchers.ray.control.client import Ended
from distopt.launchers.ray.remote import Location
from distopt.launchers.ray.team.mailbox import Mailbox, RemoteMailbox
from distopt.launchers.ray.team.members import DECISIONS, REPLIES, TURNS, Follower, Leader, Membership
from distopt.launchers.ray.team.turns import FollowingTurns
from scripts.tools.processes import LIMIT_S
from tests.launchers.ray.fake_actors import FakeActor, replace_ray, watch_teams

RAISED = RayTaskError("train", "ValueError: gloo", ValueError("gloo"))


def test_repeated_calls_of_followers_take_effect_once():
    mailbox = Mailbox()
    for number, message in [(0, "first"), (0, "first"), (1, "second")]:
        mailbox.deliver(("up", 1), number, message)
    assert mailbox.receive("up", 1) == "first"
    mailbox.deliver(("up", 1), 0, "first")
    assert mailbox.receive("up", 1) == "second"
    for message in "abc":
        mailbox.send("down", 1, message)
    assert [asyncio.run(mailbox.fetch(("down", 1), number)) for number in (0, 0, 1, 2, 2)] == [*"aabcc"]
    assert len(mailbox._messages) == 1, "only the last answer is kept"


@pytest.mark.parametrize("topic", [DECISIONS, REPLIES])
def test_the_end_of_training_reaches_a_follower_after_what_was_sent_before(topic):
    leader, follower = Leader(Membership(2, 0)), Follower(Membership(2, 1, FakeActor()))
    leader.broadcast(topic, "decision")
    leader.end(Ended())

    def fetch(*arguments):
        return asyncio.run(asyncio.wait_for(leader.mailbox.fetch(*arguments), LIMIT_S))

    follower._mailbox = RemoteMailbox(SimpleNamespace(fetch=fetch), 1)
    assert follower.broadcast(topic, None) == "decision"
    with pytest.raises(Ended):
        follower.broadcast(topic, None)


def test_a_leader_announces_no_window_during_an_evaluation():
    leader, order = Leader(Membership(2, 0)), []

    def train():
        with leader._turns:
            order.append("window")

    def measure(head, center):
        training.start()
        training.join(0.05)
        order.append("evaluation")

    training = threading.Thread(target=train)
    leader.devices, leader._measure = SimpleNamespace(find_shardings=lambda tree, evaluated: {}), measure
    leader.evaluate({"update": 3}, {})
    training.join()
    announced = [asyncio.run(leader.mailbox.fetch((TURNS, 1), number)) for number in range(2)]
    assert (order, announced) == (["evaluation", "window"], [({"update": 3}, {}, []), None])


def test_a_follower_starts_programs_in_the_leaders_order():
    announcements, order, ended = SimpleQueue(), [], threading.Event()

    def evaluate(name):
        order.append(name)
        if name == "last":
            ended.set()

    for announcement in ("first", None, "second", None, "last"):
        announcements.put(announcement)
    turns = FollowingTurns(announcements.get, evaluate)
    for _ in range(2):
        with turns:
            ended.wait(0.02)
            order.append("window")
    assert ended.wait(LIMIT_S)
    assert order == ["first", "window", "second", "window", "last"]


@pytest.mark.parametrize(
    ("leader", "follower", "reason", "own"),
    [
        ({}, {"train": ActorDiedError()}, "ActorDiedError", False),
        ({"train": RAISED}, {"ping": ActorDiedError()}, "ActorDiedError", False),
        ({"train": RAISED}, {}, "silent for launcher.timeout=60", False),
        ({"train": RAISED}, {"ping": Location("here", 2)}, "ValueError: gloo", True),
        ({"ping": Location("there", 1)}, {"train": RAISED}, "ValueError: gloo", True),
    ],
)
def test_an_error_of_a_team_is_a_loss_if_another_of_its_actors_is_gone(monkeypatch, leader, follower, reason, own):
    replace_ray(monkeypatch)
    actors = [FakeActor(**leader), FakeActor(**follower)]
    monitor = watch_teams(actors)
    [(team, failure)] = monitor.collect_failures(0)
    assert (team.workers, reason in failure.reason, failure.is_own_error) == ([0], True, own)
    assert [actor.is_killed for actor in actors] == [not own] * 2, "after an error it may hold the only center"
    assert not monitor.is_anyone_training


def test_a_team_is_watched_until_all_are_done_and_a_suspended_actor_is_killed(monkeypatch):
    signals = replace_ray(monkeypatch)
    leader = FakeActor(ping=Location("here", 1))
    monitor = watch_teams([leader, FakeActor(ping=Location("here", 2))], [FakeActor(train=None), FakeActor()])
    assert monitor.collect_failures(0) == monitor.collect_failures(0) == []
    leader.answers["train"] = ActorDiedError()  # JAX has ended it, since the follower is silent
    assert len(monitor.collect_failures(0)) == 1
    assert signals == [(2, signal.SIGKILL)]
    assert monitor.is_anyone_training, "one actor of the second team is not done"

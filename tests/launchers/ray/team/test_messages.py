"""What a leader and its followers tell each other, and how the driver watches them, without processes."""

import asyncio
import signal
import threading
from queue import SimpleQueue
from types import SimpleNamespace

import pytest
from ray.exceptions import ActorDiedError, GetTimeoutError, RayTaskError

from distopt.launchers.ray.control.client import Ended
from distopt.launchers.ray.hosts.liveness import Attendance, make_group
from distopt.launchers.ray.team.mailbox import Mailbox, RemoteMailbox
from distopt.launchers.ray.team.members import DECISIONS, REPLIES, TURNS, Follower, Leader, Membership
from distopt.launchers.ray.team.turns import FollowingTurns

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
    leader, follower = Leader(Membership(2, 0)), Follower(Membership(2, 1))
    leader.broadcast(topic, "decision")
    leader.end(Ended())

    def fetch(method, *arguments):
        return asyncio.run(asyncio.wait_for(leader.mailbox.fetch(*arguments), 5))

    follower._mailbox = RemoteMailbox(fetch, 1)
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
    assert ended.wait(60)
    assert order == ["first", "window", "second", "window", "last"]


class Actor:
    """Its references are pairs of itself and a method; an answer is a value, an error, or missing."""

    def __init__(self, **answers):
        self.answers, self.call = answers, self

    def remote(self, method):
        return self, method


class Ray:
    def __init__(self):
        self.killed = []

    def get_runtime_context(self):
        return self

    def get_node_id(self):
        return "here"

    def wait(self, references, **_):
        return [(actor, method) for actor, method in references if method in actor.answers], []

    def get(self, reference, timeout=None):
        actor, method = reference
        answer = actor.answers.get(method, GetTimeoutError())
        if isinstance(answer, Exception):
            raise answer
        return answer

    def kill(self, actor):
        self.killed.append(actor)


@pytest.mark.parametrize(
    ("leader", "follower", "reason", "own"),
    [
        ({}, {"train": ActorDiedError()}, "ActorDiedError", False),
        ({"train": RAISED}, {"ping": ActorDiedError()}, "ActorDiedError", False),
        ({"train": RAISED}, {}, "silent for launcher.timeout=60", False),
        ({"train": RAISED}, {"ping": ("here", 2)}, "ValueError: gloo", True),
        ({"ping": ("there", 1)}, {"train": RAISED}, "ValueError: gloo", True),
    ],
)
def test_an_error_of_a_team_is_a_loss_if_another_of_its_actors_is_gone(leader, follower, reason, own):
    ray, team = Ray(), [Actor(**leader), Actor(**follower)]
    attendance = Attendance(ray, 60)
    attendance.enter(make_group(team, [3], ("train",)))
    [(group, told, is_own)] = attendance.look(0)
    assert (group.hosted, reason in told, is_own) == ([3], True, own)
    assert (ray.killed, attendance.groups) == (team, [])


def test_a_team_is_watched_until_all_are_done_and_a_suspended_actor_is_killed(monkeypatch):
    signals = []
    monkeypatch.setattr("os.kill", lambda pid, number: signals.append((pid, number)))
    leader, follower = Actor(ping=("here", 1)), Actor(ping=("here", 2))
    attendance = Attendance(Ray(), 60)
    attendance.enter(make_group([leader, follower], [0], ("train",)))
    attendance.enter(make_group([Actor(train=None), Actor()], [1], ("train",)))
    assert attendance.look(0) == attendance.look(0) == []
    assert len(attendance.groups) == 2
    leader.answers["train"] = ActorDiedError()  # JAX has ended it, since the follower is silent
    assert len(attendance.look(0)) == 1
    assert signals == [(2, signal.SIGKILL)]

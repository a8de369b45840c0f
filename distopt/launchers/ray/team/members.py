"""What the worker loop calls, in an actor that has whole workers and in the leader and followers of a team."""

import math
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

import jax

from distopt.launchers.ray.team import spanning
from distopt.launchers.ray.team.mailbox import Mailbox, MailboxApi, RemoteMailbox
from distopt.launchers.ray.team.turns import FollowingTurns, LeadingTurns
from distopt.launchers.ray.transport import collective
from distopt.launchers.ray.transport.link import Actor, Link
from distopt.rules import Params
from distopt.training.plan.experiment import Experiment
from distopt.training.worker.devices import Devices

#: the topics of messages; replies have their own, since with overlap another thread waits for them
TOPICS = DECISIONS, REPLIES, SHARDS, TURNS = "decisions", "replies", "shards", "turns"

Rows = list[dict[str, Any]]
Measure = Callable[[dict[str, Any], Params], Rows]  # from a snapshot's head and its placed center to an evaluation


class Membership(NamedTuple):
    """An actor's place in its team."""

    size: int = 1
    rank: int = 0
    leader: Actor | None = None  # the leader's actor, for followers


class Solo:
    """The team of an actor that has its workers to itself."""

    size, rank = 1, 0

    @property
    def leads(self) -> bool:
        """Return whether this actor exchanges with the server."""
        return self.rank == 0

    def join(self, timeout_s: float) -> None:
        """Meet the other actors of the team, before JAX is first used."""

    def open_devices(self, experiment: Experiment, measure: Measure) -> Devices:
        """Return the devices of the replica; `measure` evaluates a center that lies on them."""
        self._measure, self.devices = measure, self._make_devices(experiment)
        return self.devices

    def _make_devices(self, experiment: Experiment) -> Devices:
        return Devices(experiment)

    def broadcast(self, topic: str, value: Any) -> Any:
        """Return the leader's value in every actor."""
        return value

    def scatter(self, topic: str, tree: Any, like: Any) -> Any:
        """Return the leader's arrays for `Devices.place`. Each follower gets its shards, with the shapes of `like`."""
        return tree

    def gather(self, tree: Any) -> Any:
        """Return arrays of the devices in one piece, as `Devices.whole` does; in followers None."""
        return self.devices.whole(tree)

    def end(self, error: Exception) -> None:
        """Let followers raise the exception with which an exchange has ended the leader's training."""

    def evaluate(self, head: dict[str, Any], center: Params) -> Rows:
        """Evaluate a snapshot on the devices of the whole team; only the leader is asked."""
        placed = jax.device_put(self.devices.place_evaluated(center))
        return self.devices.serialize(self._measure)(head, placed)

    def describe(self, held: Any) -> dict[str, Any]:
        """Return what `run.json` says of an actor's part in its team, given parameters and optimizer state."""
        return {}


class Member(Solo):
    """What leader and followers have in common."""

    _turns: Any

    def __init__(self, membership: Membership) -> None:
        self.size, self.rank = membership.size, membership.rank

    def join(self, timeout_s: float) -> None:
        """Start JAX's distributed runtime, which ends all processes once one is silent for `launcher.timeout`."""
        import ray

        address = self.broadcast(DECISIONS, collective.place(ray.util.get_node_ip_address()) if self.leads else None)
        seconds = math.ceil(timeout_s)
        collective.require_reachable(address, timeout_s)
        collective.join_processes(address, self.rank, self.size, timeout=seconds, silence=seconds)

    def _make_devices(self, experiment: Experiment) -> Devices:
        return spanning.SpanningDevices(experiment, self._turns)

    def describe(self, held: Any) -> dict[str, Any]:
        """Return the rank, and the bytes on the fullest device; these are unknown if training ended within a window."""
        return {"rank": self.rank, "worker_bytes_per_device": spanning.count_fullest_device(held) or None}


class Leader(Member):
    """The first actor of a team."""

    def __init__(self, membership: Membership) -> None:
        super().__init__(membership)
        self.mailbox, self._followers = Mailbox(), range(1, self.size)
        self._turns = LeadingTurns(partial(self.broadcast, TURNS, None))

    def broadcast(self, topic: str, value: Any) -> Any:
        """Send every follower a value."""
        for rank in self._followers:
            self.mailbox.send(topic, rank, value)
        return value

    def scatter(self, topic: str, tree: Any, like: Any) -> Any:
        """Send each follower its shards."""
        shardings = self.devices.find_shardings(tree)
        for rank in self._followers:
            self.mailbox.send(topic, rank, None if tree is None else spanning.cut_tree(tree, shardings, rank))
        return self.devices.place(tree)

    def gather(self, tree: Any) -> Any:
        """Return whole arrays in host memory."""
        arrays, structure = jax.tree.flatten(tree)
        shards_by_rank = [[*map(spanning.read_shards, arrays)]]
        shards_by_rank += [self.mailbox.receive(SHARDS, rank) for rank in self._followers]
        shards_by_array = zip(*shards_by_rank, strict=True)
        return jax.tree.unflatten(structure, map(spanning.join_shards, shards_by_array, arrays, strict=True))

    def end(self, error: Exception) -> None:
        """Tell the followers, whichever message they wait for."""
        for topic in (DECISIONS, REPLIES):
            self.broadcast(topic, error)

    def evaluate(self, head: dict[str, Any], center: Params) -> Rows:
        """Send each follower its shards of the center, and evaluate with them."""
        shardings = self.devices.find_shardings(center, evaluated=True)
        shapes = jax.tree.map(lambda array: jax.ShapeDtypeStruct(array.shape, array.dtype), center)
        with self._turns.lock:
            for rank in self._followers:
                self.mailbox.send(TURNS, rank, (head, shapes, spanning.cut_tree(center, shardings, rank)))
            own_shards = spanning.cut_tree(center, shardings, self.rank)
            return self._measure(head, spanning.place_tree(own_shards, shapes, shardings))


class Follower(Member):
    """Another actor of a team."""

    def __init__(self, membership: Membership) -> None:
        super().__init__(membership)
        assert membership.leader is not None, "a leader is created before its followers"
        self._link = Link(membership.leader)
        self._mailbox = RemoteMailbox(MailboxApi(self._link), self.rank)

    def join(self, timeout_s: float) -> None:
        """Connect to the leader, and start JAX's distributed runtime."""
        self._link.open()
        super().join(timeout_s)
        self._turns = FollowingTurns(partial(self._mailbox.receive, TURNS), self._evaluate_along)

    def broadcast(self, topic: str, value: Any) -> Any:
        """Wait for the leader's value."""
        message = self._mailbox.receive(topic)
        if isinstance(message, Exception):
            raise message
        return message

    def scatter(self, topic: str, tree: Any, like: Any) -> Any:
        """Wait for this actor's shards."""
        shards = self.broadcast(topic, None)
        return None if shards is None else spanning.place_tree(shards, like, self.devices.find_shardings(like))

    def gather(self, tree: Any) -> None:
        """Send the leader this actor's shards."""
        self._mailbox.send(SHARDS, [*map(spanning.read_shards, jax.tree.leaves(tree))])

    def _evaluate_along(self, evaluation: tuple[dict[str, Any], Any, list[spanning.Shards]]) -> None:
        head, shapes, shards = evaluation
        self._measure(head, spanning.place_tree(shards, shapes, self.devices.find_shardings(shapes, evaluated=True)))


def make_team(membership: Membership) -> Solo:
    """Return an actor's side of its team."""
    if membership.size == 1:
        return Solo()
    return (Follower if membership.rank else Leader)(membership)

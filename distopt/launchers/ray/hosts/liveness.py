"""Which worker actors are training, and which are gone or have been silent for too long."""

import os
import signal
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from distopt.system import model_errors

PING_S = 1.0


@dataclass
class Group:
    """A worker actor as its driver knows it. The leader of a team stands for all its actors: they are lost together."""

    actor: Any
    hosted: list[int]
    call: tuple[Any, ...]  # method and arguments that start its training; repeated if the answer gets lost
    incarnation: int = 0
    training: Any = None  # reference to the answer of that call, which comes when training ends
    ping: Any = None  # reference to the answer of a ping
    asked: float = 0.0  # when the first ping was sent since it last answered
    pid: int | None = None  # its process, if that is on this machine
    followers: list["Group"] = field(default_factory=list)

    @property
    def members(self) -> list["Group"]:
        """Return itself and its followers."""
        return [self, *self.followers]

    def train(self) -> None:
        """Start its training, or ask again for the end of it."""
        self.training = self.actor.call.remote(*self.call)

    @property
    def name(self) -> str:
        """Return which workers it hosts."""
        return f"workers {', '.join(map(str, self.hosted))}"


def make_group(team: Sequence[Any], hosted: list[int], call: tuple[Any, ...], incarnation: int = 0) -> Group:
    """Return the group of the first of some actors, with the others as its followers."""
    leader, *followers = (Group(actor, hosted, call, incarnation) for actor in team)
    leader.followers = followers
    return leader


class Attendance:
    """The worker actors that are training."""

    def __init__(self, ray: Any, timeout: float) -> None:
        self._ray = ray
        self._timeout = timeout
        self._here = ray.get_runtime_context().get_node_id()
        self.groups: list[Group] = []

    def enter(self, group: Group) -> None:
        """Start a group's training, and watch the group."""
        for member in group.members:
            member.train()
        self.groups.append(group)

    def dismiss(self) -> None:
        """Kill all groups that still train; `look` then tells that they are lost."""
        for group in self.groups:
            self._ray.kill(group.actor)

    def look(self, wait_s: float) -> list[tuple[Group, str, bool]]:
        """Wait up to `wait_s` seconds; return the lost groups, why, and whether they raised the error themselves."""
        ends = [member.training for group in self.groups for member in group.members if member.training is not None]
        ready = set(self._ray.wait(ends, num_returns=len(ends), timeout=wait_s)[0]) if ends else set()
        gone = []
        for group in list(self.groups):
            reason, own = self._find_failure(group, ready)
            if reason is not None:
                gone.append((group, reason, own))
                for member in group.members:
                    self._ray.kill(member.actor)
            if reason is not None or all(member.training is None for member in group.members):
                self.groups.remove(group)
        return gone

    def _find_failure(self, group: Group, ready: set[Any]) -> tuple[str | None, bool]:
        """Return why a group failed and whether it raised that itself; None if it has not."""
        for member in group.members:
            reason, own = self._end(member) if member.training in ready else (None, False)
            if member.training is not None and reason is None and (reason := self._silence(member)):
                _kill(member)
            if reason is not None:
                others = [other for other in group.members if other is not member]
                loss = self._call_roll(others) if own else None
                for other in others:  # one may be suspended, which has ended this member
                    _kill(other)
                return (loss, False) if loss else (reason, own)
        return None, False

    def _call_roll(self, members: Sequence[Group]) -> str | None:
        """Return why one of some actors is lost, or None. An error of their team is then only a consequence."""
        from ray.exceptions import RayError

        for member in members:
            try:
                self._ray.get(member.actor.call.remote("ping"), timeout=self._timeout)
            except TimeoutError:
                return f"silent for launcher.timeout={self._timeout:g} seconds"
            except RayError as error:
                return cause(error)
        return None

    def _end(self, group: Group) -> tuple[str | None, bool]:
        """Return why a group failed and whether it raised that itself; None if it is done, or if an answer got lost."""
        from ray.exceptions import ActorUnavailableError, RayError, RayTaskError

        try:
            self._ray.get(group.training)
            group.training = None
        except ActorUnavailableError:  # it may still train: ask again; a lost one will be silent
            group.train()
        except RayError as error:
            return cause(error), isinstance(error, RayTaskError)
        return None, False

    def _silence(self, group: Group) -> str | None:
        """Ping a group every `PING_S` seconds; return why it counts as lost, None if it does not."""
        from ray.exceptions import RayError

        now = time.monotonic()
        if group.ping is not None and self._ray.wait([group.ping], timeout=0)[0]:
            try:
                node, pid = self._ray.get(group.ping)
                group.ping, group.pid = None, pid if node == self._here else None
            except RayError:  # no answer: `asked` stays
                group.ping = group.actor.call.remote("ping")
        if group.ping is None and now - group.asked > PING_S:
            group.ping, group.asked = group.actor.call.remote("ping"), now
        if group.ping is not None and now - group.asked > self._timeout:  # the driver may have been busy itself
            return f"silent for launcher.timeout={self._timeout:g} seconds"
        return None


def _kill(group: Group) -> None:
    """Kill the process of a silent group: Ray only asks an actor to end, and a suspended process does not react."""
    if group.pid is not None:
        with suppress(ProcessLookupError):
            os.kill(group.pid, signal.SIGKILL)


def cause(error: Exception) -> str:
    """Return the line of an actor's error that says what happened; of an error in the user's model, its traceback."""
    found = getattr(error, "cause", None) or error
    if message := model_errors.describe_error(found):
        return message
    lines = [line.rstrip() for line in str(found).splitlines() if line.strip()]
    traced = [i for i, line in enumerate(lines) if line.startswith("  File ")]
    if traced:  # the actor could not be made, and this is the text of its traceback: the error is below it
        return next((line for line in lines[traced[-1] :] if not line.startswith(" ")), lines[0])
    lines = [line.strip() for line in lines]
    return f"{type(found).__name__}: {lines[0] if lines else ''}"

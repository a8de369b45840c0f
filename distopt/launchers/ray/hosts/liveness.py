"""Failure detection: which worker actors are training, and which are gone, silent or stalled."""

import os
import signal
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from distopt.launchers.failures import is_own_failure
from distopt.launchers.ray.protocol import WorkerApi
from distopt.launchers.ray.remote import Location, Pending, wait_for_all
from distopt.launchers.ray.stalls import Stall
from distopt.launchers.ray.transport import sockets
from distopt.launchers.ray.transport.link import describe_failure

PING_S = 1.0
NO_ANSWER = Location("", 0)


class ActorTeam(NamedTuple):
    """The actor that hosts some workers, or the actors that share one worker. They are lost together."""

    actors: Sequence[WorkerApi]  # the leader first
    workers: list[int]
    incarnation: int = 0

    @property
    def name(self) -> str:
        """Its workers, for messages."""
        return f"workers {', '.join(map(str, self.workers))}"

    def kill(self) -> None:
        """End its actors."""
        for actor in self.actors:
            actor.kill()


class Failure(NamedTuple):
    """Why an actor no longer trains."""

    reason: str
    is_own_error: bool = False  # whether it raised an error itself, which a replacement would raise again
    is_by_setting: bool = False  # whether that error follows from the configuration, and not from the machine


@dataclass
class WatchedActor:
    """What the driver knows of a worker actor."""

    handle: WorkerApi
    training: Pending[None] | None  # None once it has ended
    ping: Pending[Location] | None = None
    pinged_at: float = 0.0  # when the first ping was sent since it last answered
    pid: int | None = None  # of its process, if that is on this machine
    answer: Location = NO_ANSWER  # to its last ping

    def kill_process(self) -> None:
        """Kill its process: Ray only asks an actor to end, and a suspended process does not react."""
        if self.pid is not None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)


class WorkerMonitor:
    """Watches the teams that are training.

    Args:
        node: the driver's.
        timeout_s: `launcher.timeout`, after which a silent actor counts as lost.
        loses_stalled: whether a stalled actor counts as lost too; else it gets a warning.
    """

    def __init__(self, node: str, timeout_s: float, loses_stalled: bool = False) -> None:
        self.loses_stalled = loses_stalled
        self.is_ending = False  # whether training is to stop, which no stall may hold up
        self.sent_at = time.monotonic()  # when an actor was last seen to send on its streams
        self._node = node
        self._timeout_s = timeout_s
        self._silence = Failure(f"silent for launcher.timeout={timeout_s:g} seconds")
        self._has_lost_team = False  # for which the others may wait in a collective
        self._watched: list[tuple[ActorTeam, list[WatchedActor]]] = []

    @property
    def is_anyone_training(self) -> bool:
        """Whether some team has neither finished nor failed."""
        return bool(self._watched)

    def start_team(self, team: ActorTeam, train: Callable[[WorkerApi], Pending[None]]) -> None:
        """Send each actor of a team the call that trains, and watch them."""
        self._watched.append((team, [WatchedActor(actor, train(actor)) for actor in team.actors]))

    def kill_all(self) -> list[ActorTeam]:
        """Kill and return the teams that still train, which is no failure of theirs."""
        teams = [team for team, _ in self._watched]
        for team in teams:
            team.actors[0].kill()
        self._watched = []
        return teams

    def has_stall(self) -> bool:
        """Return whether some worker is stalled, for a driver that waits for something else."""
        actors = self._list_training()
        for actor in actors:
            self._renew_ping(actor)
        return any(map(self._find_stall, actors))

    def _list_training(self) -> list[WatchedActor]:
        return [actor for _, actors in self._watched for actor in actors if actor.training]

    def collect_failures(self, wait_s: float) -> list[tuple[ActorTeam, Failure]]:
        """Wait up to `wait_s` for the end of training; return the teams that have failed.

        They are killed, unless they have raised an error: that may be the loss of a server, whose center they hold.
        """
        wait_for_all((actor.training for actor in self._list_training() if actor.training), wait_s)
        failures = []
        still_training = []
        for team, actors in self._watched:
            if failure := self._check_team(actors):
                failures.append((team, failure))
                self._has_lost_team = True
                if not failure.is_own_error:
                    team.kill()
            elif any(actor.training for actor in actors):
                still_training.append((team, actors))
        self._watched = still_training
        return failures

    def _check_team(self, actors: Sequence[WatchedActor]) -> Failure | None:
        for actor in actors:
            failure = self._check_training(actor) or self._check_silence(actor) or self._check_stall(actor)
            if failure is None:
                continue
            others = [other for other in actors if other is not actor]
            failure = failure._replace(reason=actor.handle.link.name_host(failure.reason))
            if failure.is_own_error:  # it may only follow from the loss of another actor
                failure = self._find_lost_actor(others) or failure
            for other in others:  # one of them may be suspended
                other.kill_process()
            return failure
        return None

    def _check_training(self, actor: WatchedActor) -> Failure | None:
        """Note whether an actor has finished training, and return its failure if it has one."""
        from ray.exceptions import RayError, RayTaskError

        if actor.training is None or not actor.training.poll():
            return None
        try:
            actor.training.get()
        except RayError as error:
            if isinstance(error, RayTaskError):
                return Failure(describe_failure(error), is_own_error=True, is_by_setting=is_own_failure(error.cause))
            return Failure(describe_failure(error))
        actor.training = None
        return None

    def _check_silence(self, actor: WatchedActor) -> Failure | None:
        """Kill a training actor once it has been silent for too long."""
        if actor.training is None:
            return None
        self._renew_ping(actor)
        if actor.ping is None or time.monotonic() - actor.pinged_at <= self._timeout_s:
            return None
        actor.kill_process()
        return self._silence

    def _renew_ping(self, actor: WatchedActor) -> None:
        """Read an actor's answer, and ping it every `PING_S` seconds."""
        from ray.exceptions import RayError

        now = time.monotonic()
        if actor.ping is not None and actor.ping.poll():
            try:
                location = actor.ping.get()
                actor.pid = location.pid if location.node == self._node else None
                actor.handle.link.host = None if location.node == self._node else location.host
                actor.ping = None
                sockets.warnings.update(location.warnings)
                if location.sent_bytes != actor.answer.sent_bytes:
                    self.sent_at = now
                actor.answer = location
            except RayError:  # this is no answer, so `pinged_at` stays
                actor.ping = actor.handle.ping.submit()
        if actor.ping is None and now - actor.pinged_at > PING_S:
            actor.ping = actor.handle.ping.submit()
            actor.pinged_at = now

    def _find_stall(self, actor: WatchedActor) -> Stall | None:
        """Return an actor's stall. One in a collective counts if all are stalled there, for the first actor only."""
        stalls = actor.answer.stalls if actor.training else ()
        if not stalls or not stalls[0].is_collective:
            return next(iter(stalls), None)
        training = self._list_training()
        have_entered = all(other.answer.stalls and other.answer.stalls[0].is_collective for other in training)
        return stalls[0] if have_entered and actor is training[0] and not self._has_lost_team else None

    def _check_stall(self, actor: WatchedActor) -> Failure | None:
        """Warn of a stalled actor, or kill it. A first task may merely be long, so it only ends with the run."""
        stall = self._find_stall(actor)
        if stall is None:
            return None
        if self.is_ending or (self.loses_stalled and stall.usual_s is not None):
            actor.kill_process()
            return Failure(f"worker {stall.worker} is stalled: {stall.describe()}")
        problem = f"worker {stall.worker} on host {actor.answer.host} is stalled: {stall.describe()}"
        sockets.warnings.add(f"{problem}; Ctrl-C saves the model")
        return None

    def _find_lost_actor(self, actors: Sequence[WatchedActor]) -> Failure | None:
        """Ping some actors, and return the failure of the first one that does not answer."""
        from ray.exceptions import RayError

        for actor in actors:
            try:
                actor.handle.ping.submit().get(self._timeout_s)
            except TimeoutError:
                return Failure(actor.handle.link.name_host(self._silence.reason))
            except RayError as error:
                return Failure(actor.handle.link.name_host(describe_failure(error)))
        return None

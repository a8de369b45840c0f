"""How the driver calls actors: until they answer, or have been silent for too long."""

import time
from collections.abc import Sequence
from typing import Any

from distopt.errors import DistoptError
from distopt.launchers.ray.hosts.liveness import PING_S, cause
from distopt.records import Interrupted

POLL_S = 0.2


class Stopped(DistoptError):
    """The user interrupted the run while the driver waited for an actor."""


class Lost(DistoptError):
    """An actor that is needed is gone."""


def call_all(actors: Sequence[Any], method: str, *arguments: Any) -> list[Any]:
    """Call a method of several actors, and return references to the answers."""
    return [actor.call.remote(method, *arguments) for actor in actors]


class Calls:
    """Calls of a run's actors.

    Args:
        ray: the module.
        timeout: `launcher.timeout`.
        interrupted: whether the user wants to stop.
    """

    def __init__(self, ray: Any, timeout: float, interrupted: Interrupted) -> None:
        self._ray, self._timeout, self._interrupted = ray, timeout, interrupted

    def wait(self, refs: Any, what: str = "the actors to start", busy: Sequence[Any] = ()) -> Any:
        """Wait for results before training begins, at most `launcher.timeout` seconds or until an interrupt.

        The seconds count from when the `busy` actors, which compute the results, last all answered a ping.

        Raises:
            DistoptError: an actor failed, or did not answer in time.
            Stopped: the user interrupted.
        """
        waited, pings = 0.0, list[Any]()
        many = refs if isinstance(refs, list) else [refs]
        from ray.exceptions import RayError

        while True:
            ready, pending = self._ray.wait(many, num_returns=len(many), timeout=POLL_S)
            try:
                values = [self._ray.get(ref) for ref in ready]
            except RayError as error:
                raise DistoptError(f"launcher: an actor failed: {cause(error)}") from None
            if not pending:
                return values if isinstance(refs, list) else values[0]
            waited += POLL_S
            if self._interrupted():
                raise Stopped("interrupted")
            if busy and not pings and waited > min(PING_S, self._timeout / 2):
                pings = call_all(busy, "ping")
            if pings and not self._ray.wait(pings, num_returns=len(pings), timeout=0)[1]:
                waited, pings = 0.0, []
            if waited > self._timeout:
                raise DistoptError(f"launcher.timeout={self._timeout}: gave up waiting for {what}; see `ray status`")

    def ask(self, actor: Any, method: str, *arguments: Any, until: Interrupted | None = None, begun: Any = None) -> Any:
        """Call a method that may be repeated, until its answer arrives.

        Args:
            actor: whose method.
            method: its name.
            arguments: of the call.
            until: wait longer than `launcher.timeout` as long as the actor answers pings, and this is false.
            begun: the answer to come, if the call was made already.

        Raises:
            Lost: the actor is gone, or silent for `launcher.timeout` seconds.
            Stopped: `until` became true.
        """
        from ray.exceptions import ActorUnavailableError, RayError

        deadline = time.monotonic() + self._timeout
        while True:
            try:
                answer, begun = actor.call.remote(method, *arguments) if begun is None else begun, None
                heard = time.monotonic()
                while until and not self._ray.wait([answer], timeout=POLL_S)[0]:
                    if until():
                        raise Stopped("interrupted")
                    if time.monotonic() - heard > self._timeout:
                        self.ask(actor, "ping")
                        heard = time.monotonic()
                return self._ray.get(answer, timeout=self._timeout)
            except ActorUnavailableError as error:  # an answer got lost
                if time.monotonic() > deadline:
                    raise Lost(cause(error)) from None
                time.sleep(POLL_S)
            except RayError as error:
                raise Lost(cause(error)) from None

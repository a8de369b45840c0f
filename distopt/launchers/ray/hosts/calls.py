"""How the driver waits for calls that take long: those of the start-up, and evaluations."""

import math
import time
from collections.abc import Iterable, Sequence
from typing import Any

from distopt.errors import DistoptError
from distopt.launchers.ray.hosts.liveness import PING_S
from distopt.launchers.ray.remote import ActorApi, Location, Pending, wait_for_all
from distopt.launchers.ray.transport.link import POLL_S, Lost, Reference, describe_failure
from distopt.records import Interrupted

STARTING = "the actors to start"


class Stopped(DistoptError):
    """The user interrupted the run while the driver waited for an actor."""


class StartupWaiter:
    """Waits for results before training begins. These calls are never repeated, since a failed start loses nothing.

    Its methods raise DistoptError if an actor fails or `launcher.timeout` passes, and Stopped if the user interrupts.
    """

    def __init__(self, timeout_s: float, interrupted: Interrupted) -> None:
        self._timeout_s = timeout_s
        self._interrupted = interrupted

    def gather[Result](
        self, calls: Iterable[Pending[Result]], purpose: str = STARTING, busy: Sequence[ActorApi] = ()
    ) -> list[Result]:
        """Return the results of some calls; see `resolve`."""
        return self.resolve([call.reference for call in calls], purpose, busy)

    def resolve(self, references: list[Reference], purpose: str = STARTING, busy: Sequence[ActorApi] = ()) -> list[Any]:
        """Return the values of some references.

        Args:
            references: to wait for.
            purpose: completes the message "gave up waiting for".
            busy: the actors that compute the values. The timeout starts anew whenever all of them answer a ping.
        """
        import ray
        from ray.exceptions import RayError

        silent_s = 0.0
        pings: list[Pending[Location]] = []
        while True:
            ready, missing = ray.wait(references, num_returns=len(references), timeout=POLL_S)
            try:
                values = [ray.get(reference) for reference in ready]
            except RayError as error:
                raise DistoptError(f"launcher: an actor failed: {describe_failure(error)}") from None
            if not missing:
                return values
            if self._interrupted():
                raise Stopped("interrupted")
            silent_s += POLL_S
            if not pings and silent_s > min(PING_S, self._timeout_s / 2):
                pings = [actor.ping.submit() for actor in busy]
            if pings and wait_for_all(pings, 0):
                silent_s = 0.0
                pings = []
            if silent_s > self._timeout_s:
                raise DistoptError(
                    f"launcher.timeout={self._timeout_s}: gave up waiting for {purpose}; see `ray status`"
                )


def wait_while_alive[Result](
    call: Pending[Result],
    actors: Sequence[ActorApi],
    timeout_s: float,
    interrupted: Interrupted = lambda: False,
    limit_s: float = math.inf,
) -> Result:
    """Return the result of a call, as long as some actors answer a ping every `timeout_s`.

    Raises:
        Lost: one of them failed, is gone or is silent; or `limit_s` seconds have passed.
        Stopped: the user interrupted.
    """
    from ray.exceptions import RayError

    began = last_answer = time.monotonic()
    while not call.poll(POLL_S):
        if time.monotonic() - began > limit_s:
            raise Lost(f"no result within {limit_s:g} seconds")
        if interrupted():
            raise Stopped("interrupted")
        if time.monotonic() - last_answer > timeout_s:
            for actor in actors:
                actor.ping()
            last_answer = time.monotonic()
    try:
        return call.get()
    except RayError as error:
        raise Lost(describe_failure(error)) from None

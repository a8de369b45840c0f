"""The server of a region: a parameter server for the workers there, and a worker of the global server."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.control.controller import Controller, Report
from distopt.launchers.ray.modes.server.backend import ParameterServer
from distopt.launchers.ray.transport.link import ask
from distopt.records import Event
from distopt.rules import Params, Reply
from distopt.runs.stops import Cause
from distopt.training.server.messages import Applied, Delivery
from distopt.training.server.regions import SAVED, Programs, Region, members_of
from distopt.training.server.trips import Trips


class RegionServer(ParameterServer):
    """Carries the messages of a `Region` to the global server and back."""

    def __init__(self, number: int, control: Controller) -> None:
        super().__init__(control)
        self._number, self.members = number, members_of(control.rules, control.workers)[number]
        self._counts = self.stop_policy.max_updates is not None  # the global server does, so it has to know soon
        self.stop_policy.max_updates = None
        self._counting: asyncio.Task[None] | None = None
        self._sending: asyncio.Task[None] | None = None
        self._merged = 0  # the number of the last commit whose reply was adopted

    def meet(self, servers: Sequence[Any]) -> None:
        """Take the actors of all servers, and compile what is exchanged with the global one."""
        assert self.control.rules.above, "else all workers have the same server"
        self._global, self._above = servers[0], self.control.rules.above
        self._programs = Programs.of(self._above)
        trial = self._region()
        trial.commit()
        trial.merge(self.server.center)

    def _region(self) -> Region:
        trips = Trips(self._number + 1, self._above.period)
        return Region(self._number, self.server, self._above, self._programs, trips)

    def start(self, center: Params) -> None:
        """Take the initial center."""
        super().start(center)
        self.region = self._region()

    def snapshot(self) -> None:
        """Keep nothing: the global center is evaluated."""

    def waits(self, worker: int) -> bool:
        """Return whether a worker waits for its quorum, or for the global server."""
        return worker in self.region.held or super().waits(worker)

    def reply(self, applied: Applied) -> Applied:
        """Answer the workers, and commit to the global server if it is time to."""
        if self._counts and (self._counting is None or self._counting.done()):
            self._counting = asyncio.create_task(ask(self._global, "backend.look", self._number))
        applied, commits = self.region.updated(applied)
        if commits:
            self._sending = asyncio.create_task(self._send(self.region.delivery))
        return super().reply(applied)

    async def _send(self, commit: Delivery) -> None:
        """Send a commit to the global server, unless it is of an update that diverged."""
        self.control.read()
        if self.control.ended is None or self.control.ended.cause is not Cause.DIVERGENCE:
            await ask(self._global, "backend.exchange", _on_host(commit))

    def merge(self, sequence: int, reply: Reply) -> None:
        """Adopt the reply to a commit, and answer the workers that waited for it; a retry changes nothing."""
        if sequence <= self._merged:
            return
        self._merged, control = sequence, self.control
        control.read()
        self._lay(self.region.merge(jax.tree.map(jnp.array, reply)))
        control.members.events.append(Event(self.version, control.clock(), -1, "merged", owner=self._number).row())
        control.wake()
        control.members.offer()

    def news(self, seen: int, events: int) -> Report:
        """Return what is new; see `Controller.news`. Raises what went wrong with the last commit."""
        if self._sending and self._sending.done():
            self._sending.result()
        return self.control.news(seen, events)

    async def settle(self) -> None:
        """Wait until the last commit has reached the global server."""
        if self._sending:
            await self._sending

    def save(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the server, and the state of its exchanges with the global one."""
        own = ({field: getattr(self.region, field) for field in fields.values()} for fields in SAVED)
        arrays, numbers = (whole | {"region": part} for whole, part in zip(super().save(), own, strict=True))
        return arrays, numbers | {
            "held": [*self.region.held],
            "trips": self.region.trips.save(),
            "merged": self._merged,
        }

    def load(self, arrays: Mapping[str, Any], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        super().load(arrays, numbers)
        vars(self.region).update(arrays["region"], **numbers["region"], held=[*numbers["held"]])
        self.region.trips.load(numbers["trips"])
        self._merged = numbers["merged"]

    def rest(self) -> Delivery:
        """Return, when training is over, a commit of what the global server has not got."""
        self.region.commit()
        return _on_host(self.region.delivery)


def _on_host(commit: Delivery) -> Delivery:
    return commit._replace(message=jax.tree.map(np.asarray, commit.message))

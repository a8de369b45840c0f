"""The server of a region: a parameter server for the workers there, and a worker of the server above."""

import asyncio
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.link import ask
from distopt.launchers.ray.server_actor import ParameterServer
from distopt.records import Checkpoint, Event, Row
from distopt.rules import Params, Reply
from distopt.training.cadence import Cadence
from distopt.training.messages import Applied, Delivery
from distopt.training.regions import Programs, columns
from distopt.training.shapes import Shapes
from distopt.training.trips import Trips
from distopt.trees import tree_bytes


class RegionServer(ParameterServer):
    """The server of a region.

    Args:
        region: its number.
        above: the actor of the server above.
        others: as of one server.
    """

    def __init__(self, region: int, above: Any, *others: Any) -> None:
        super().__init__(*others)
        assert self._optimizer.above, "else all workers have the same server"
        self._region, self._above, self._rules = region, above, self._optimizer.above
        n, group_of = self._workers, self._synchrony.group_of
        self._committers = [worker for worker in range(n) if group_of(worker, n) == region]
        self._trips = Trips(self._synchrony.groups or 1, self._rules.period)
        self._counts = self._stop["updates"] is not None  # the server above, so it has to know soon
        self._stop = {**self._stop, "updates": None}
        self._counting: asyncio.Task[None] | None = None
        self._commits = False  # after the last update
        self._sequence = self._merged = 0  # numbers of the last commit, and of the last one whose reply was adopted
        self._sending: asyncio.Task[None] | None = None
        self._held: set[int] = set()  # workers that wait for the server above

    def prepare(self, layout: Shapes, kept: Any = ()) -> str:
        """Compile the updates, and what is exchanged with the server above; reserve the slots and return their path."""
        path = super().prepare(layout, kept)
        self._programs = Programs.of(self._rules)
        center, steps = self._server.center, np.int32(1)
        message, state = self._programs.commit(center, center, steps, self._rules.rules.worker.init(center))
        self._programs.adopt(center, center, center, steps, state)
        self._bytes = tree_bytes(message), tree_bytes(center)
        return path

    def start(self, center: Params, cadence: Cadence, saved: Checkpoint | None = None) -> None:
        """Take the initial center, and start the clock."""
        assert saved is None, "refused before training"
        super().start(center, cadence)
        self._opened = self._server.center  # when the server last adopted a reply
        self._state = self._rules.rules.worker.init(self._opened)

    def _keep(self, version: int) -> None:
        """Do nothing: the center of the server above is evaluated."""

    def _waits(self, worker: int) -> bool:
        return worker in self._held or super()._waits(worker)

    def _reply(self, applied: Applied) -> None:
        """Answer the workers, and commit to the server above if it is time to."""
        if self._counts and (self._counting is None or self._counting.done()):
            self._counting = asyncio.create_task(ask(self._above, "look", self._region))
        self._commits = self._trips.updated(self._region, done=not self._server.active)
        if self._commits:
            self._sending = asyncio.create_task(self._send(self._commit()))
        if self._commits and self._rules.waits:
            self._held = set(applied.replies)
        else:
            super()._reply(applied)

    def _measure(self, applied: Applied) -> Applied:
        measured = super()._measure(applied).measured
        told = columns(self._region, len(applied.deliveries), self._bytes if self._commits else (0, 0))
        return applied._replace(measured={**measured, **told}, pulled=None)

    def _commit(self) -> Delivery:
        """Return a commit of what the region has learnt since it last adopted a reply."""
        steps = self._trips.since[self._region]
        window = self._opened, self._server.center, np.int32(steps)
        message, self._state = self._programs.commit(*window, self._state)
        self._sequence += 1
        last = not self._server.active
        return Delivery(self._region, self._sequence, message, steps, 0, {}, 0.0, 0.0, self._bytes[0], last)

    async def _send(self, commit: Delivery) -> None:
        """Send a commit to the server above, unless it is of an update that ended training."""
        self._read()
        if self._ended is None or self._ended[0] != "diverged":
            await ask(self._above, "exchange", commit._replace(message=jax.tree.map(np.asarray, commit.message)))

    def merge(self, sequence: int, reply: Reply) -> None:
        """Adopt the reply to a commit, and answer the workers that waited for it; a repeated call changes nothing."""
        if sequence <= self._merged:
            return
        self._merged = sequence
        self._read()
        server, steps = self._server, np.int32(self._trips.since[self._region])
        window = self._opened, server.center, steps, self._state
        server.center, self._state = self._programs.adopt(jax.tree.map(jnp.array, reply), *window)
        self._opened = server.center
        self._trips.merged(self._region)
        self._members.events.append(Event(server.version, self._clock(), -1, "merged", owner=self._region).row())
        for worker in self._held:
            server.replies[worker] = server.pull(worker)
        held = {worker: server.replies[worker] for worker in self._held}
        self._mailbox.lay(held, server.applied, once=self._once)
        self._held = set()
        self._wake([worker for worker in self._waiting if not self._waits(worker)])

    def news(self, seen: int, events: int) -> tuple[list[Row], list[Row], int, tuple[str, str | None] | None]:
        """Return what is new; see `ParameterServer.news`. Raises what went wrong with the last commit."""
        if self._sending and self._sending.done():
            self._sending.result()
        return super().news(seen, events)

    async def settle(self) -> None:
        """Wait until the last commit has reached the server above."""
        if self._sending:
            await self._sending

    def rest(self) -> Delivery:
        """Return, when training is over, a commit of what the server above has not got."""
        commit = self._commit()
        return commit._replace(message=jax.tree.map(np.asarray, commit.message))

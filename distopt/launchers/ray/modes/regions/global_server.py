"""The global server, whose workers are the servers of regions.

Each region has an order of its own commits. The global server merges them into one, which a replay can follow: before
it takes the commit of a region, it asks what has happened there. So a region's commit comes after all updates that it
is made of, and those made with a reply come after the commits that the reply is made of.
"""

import asyncio
from collections.abc import Mapping, Sequence
from itertools import groupby
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.control.backend import Backend
from distopt.launchers.ray.control.controller import Controller
from distopt.launchers.ray.transport.link import ask
from distopt.records import FINISHED, Checkpoint, Event, Row
from distopt.rules import Params
from distopt.runs.stops import Stop
from distopt.training.pipeline.trial import trial_commit
from distopt.training.plan.shapes import Shapes
from distopt.training.server.messages import Delivery
from distopt.training.server.regions import late
from distopt.training.server.server import Server


class GlobalServer(Backend):
    """Its versions count the updates of all regions."""

    control: Controller

    @property
    def version(self) -> int:
        """The number of updates of all regions."""
        return self._version

    def prepare(self, layout: Shapes, kept: Any) -> None:
        """Compile the update."""
        above, regions = self.control.rules.above, self.control.rules.synchrony.groups or 1
        assert above, "else all workers have the same server"
        center = jax.tree.map(lambda p: jnp.zeros(p.shape, p.dtype), layout.params)
        self.server = Server(above.rules, center, regions)
        self._message, _ = trial_commit(above.rules, center)
        self.server.warm_up(self._message)
        self._asking = [asyncio.Lock() for _ in range(regions)]
        self._seen = [(0, 0)] * regions  # rows of commits and of events that a region has sent
        self._tasks: dict[Any, asyncio.Future[Any]] = {}  # the last reply to each region, and calls of all
        self._version = self._known = 0  # known: the version of this server at the last update of a region
        self._collected = False

    def meet(self, servers: Sequence[Any]) -> None:
        """Take the actors of all servers."""
        self._regions = servers[1:]

    def start(self, center: Params) -> None:
        """Take the initial center."""
        self.server.reset(jax.tree.map(jnp.array, center), len(self._seen))

    async def exchange(self, commit: Delivery) -> None:
        """Take the commit of a region's server; a retry changes nothing. Replies are sent when they are due."""
        region = commit.worker
        await self.look(region)
        if not self.control.is_new(commit) or region in self.server.pending:
            return
        self.control.exchanges += 1
        self._note(Event(0, self.control.clock(), -1, "reached", owner=region).row())
        applied = self.server.deliver(commit._replace(message=jax.tree.map(jnp.array, commit.message)))
        for each, center in applied.replies.items() if applied else ():
            reply = self.server.applied[each], jax.tree.map(np.asarray, center)
            self._tasks[each] = asyncio.create_task(self._ask(each, "backend.merge", *reply))

    async def look(self, region: int) -> None:
        """Append what has happened in a region since it was last asked to all that is known."""
        async with self._asking[region]:
            rows, events, _, ended, *_ = await self._ask(region, "backend.news", *self._seen[region])
            commits, others = self._seen[region]
            self._seen[region] = commits + len(rows), others + len(events)
            for (_, between), told in groupby(sorted([*rows, *events], key=_when), _when):
                for each in told if between else ():
                    self._note(each)
                if not between:
                    self._count(list(told))
        if ended is not None:
            if ended.status not in FINISHED:
                ended = ended._replace(reason=f"region {region}: {ended.reason}")
            self.control.halt(ended)
        elif stop := self.stop_policy.check_update(self._version, time_s=0.0):  # the regions watch the time
            self.control.halt(stop)

    def _note(self, event: Row) -> None:
        """Take an event as the next thing that happened."""
        time_s = self.control.time_s = max(self.control.time_s, event["time_s"])
        self.control.members.events.append(event | {"update": self._version, "time_s": time_s})

    def _count(self, rows: list[Row]) -> None:
        """Take the rows of a region's update as the next thing that happened."""
        control, self._version, self._known = self.control, self._version + 1, self.server.version
        control.time_s = max(control.time_s, rows[0]["time_s"])
        control.samples += sum(row["samples"] for row in rows)
        control.rows += [row | {"update": self._version, "time_s": control.time_s} for row in rows]
        if control.cadence.due(self._version, control.time_s):
            self.snapshot()

    async def poll(self) -> None:
        """Ask all regions what is new. Raises what went wrong between servers."""
        await asyncio.gather(*map(self.look, range(len(self._regions))))
        for task in self._tasks.values():
            if task.done():
                task.result()

    def halted(self, ending: Stop) -> None:
        """End training in all regions."""
        self._tasks["end"] = asyncio.ensure_future(self._all("end", ending))

    async def settle(self) -> None:
        """Wait until no message between servers is under way."""
        await self._all("backend.settle")
        await asyncio.shield(asyncio.gather(*self._tasks.values()))

    async def quiesce(self) -> Sequence[Checkpoint]:
        """Pause all regions, let the messages between servers arrive, and return the regions' states."""
        await self.settle()  # also the end of the last pause
        await self._all("checkpoints.pause")
        await self.settle()
        states = await self._all("checkpoints.state")
        await self.poll()
        return states

    def resume(self) -> None:
        """Let the regions continue; the end of training does that by itself."""
        if self.control.ended is None:
            self._tasks["resume"] = asyncio.ensure_future(self._all("checkpoints.resume"))

    def restart(self) -> None:
        """Do nothing: workers ask their regions."""

    def like(self, numbers: Mapping[str, Any]) -> dict[str, Any]:
        """Return the shapes of what `save` returned."""
        return self.server.save()[0] | {"pending": [self._message for _ in numbers["pending"]]}

    def save(self) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the server, and the commits that wait for their quorum."""
        (arrays, server), pending = self.server.save(), self.server.pending.values()
        heads = [[each.worker, each.sequence, each.steps, each.last] for each in pending]
        numbers = {"server": server, "pending": heads, "version": self._version, "known": self._known}
        return arrays | {"pending": [each.message for each in pending]}, numbers

    def load(self, arrays: Mapping[str, Any], numbers: Mapping[str, Any]) -> None:
        """Restore what `save` returned."""
        self.server.load(arrays, numbers["server"])
        self._version, self._known = numbers["version"], numbers["known"]
        for (region, sequence, steps, last), message in zip(numbers["pending"], arrays["pending"], strict=True):
            self.server.deliver(Delivery(region, sequence, message, steps, 0, {}, 0.0, 0.0, 0, last))

    async def collect(self) -> None:
        """Take, when training is over, what the regions have not sent; a retry changes nothing."""
        if self.control.sound and not self._collected:
            rests: list[Delivery] = await self._all("backend.rest")
            for region in late(self.server, [rest.steps for rest in rests]):
                self.server.deliver(rests[region])
            self._version += self.server.version > self._known
        self._collected = True

    def finish(self) -> None:
        """Do nothing more: `collect` has ended the exchanges."""

    async def _all(self, method: str, *arguments: Any) -> list[Any]:
        return await asyncio.gather(*[self._ask(region, method, *arguments) for region in range(len(self._regions))])

    async def _ask(self, region: int, method: str, *arguments: Any) -> Any:
        """Call a region's server; raises ConnectionError if it is gone."""
        from ray.exceptions import RayActorError

        try:
            return await ask(self._regions[region], method, *arguments)
        except RayActorError:
            raise ConnectionError(f"the server of region {region} is gone") from None


def _when(told: Row) -> tuple[int, bool]:
    """Return where a row of a region belongs in its order: events come after the update of their number."""
    return told["update"], "kind" in told

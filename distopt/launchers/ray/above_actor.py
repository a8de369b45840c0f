"""The server above those of regions, which are its workers. To the driver it is what a single server is.

Each region has an order of its own commits. The server above puts them into one, which a replay can follow: before it
takes the commit of a region, it asks what has happened there. So a region's commit comes after all updates that it is
made of, and those made with a reply come after the commits that the reply is made of.
"""

import asyncio
import time
from collections.abc import Sequence
from itertools import groupby
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.link import ask
from distopt.launchers.ray.snapshots import Snapshots
from distopt.records import FINISHED, Checkpoint, Event, Row
from distopt.rules import Params
from distopt.training.cadence import Cadence
from distopt.training.messages import Delivery
from distopt.training.numbers import Source
from distopt.training.regions import late
from distopt.training.server import Server
from distopt.training.shapes import Shapes
from distopt.training.trial import trial_commit
from distopt.training.update import compile_fold


class ServerAbove:
    """The server above those of regions."""

    def __init__(self, source: Source, workers: int, *_: Any) -> None:
        optimizer = source.rules()[1]
        assert optimizer.above, "else all workers have the same server"
        self._rules, groups = optimizer.above.rules, optimizer.synchrony.groups or 1
        self._region = [optimizer.synchrony.group_of(worker, workers) for worker in range(workers)]
        self._most = source.config["stop"]["updates"]
        self._asking = [asyncio.Lock() for _ in range(groups)]
        self._seen = [(0, 0)] * groups  # rows of commits and of events that a region has told
        self._replying: dict[int, asyncio.Task[None]] = {}  # by region, the last reply
        self._rows: list[Row] = []
        self._events: list[Row] = []
        self._forgotten = 0  # rows the driver has
        self._ended: tuple[str, str | None] | None = None
        self._closed = False
        self._version = self._samples = self._exchanges = 0
        self._known = 0  # the version of this server at the last update of a region
        self._time = 0.0  # of the last thing that happened

    def open(self) -> str:
        """Return the Ray node this actor is on."""
        import ray

        return ray.get_runtime_context().get_node_id()

    def prepare(self, layout: Shapes, kept: Any = ()) -> str:
        """Compile the update; return the path of no slots."""
        center = jax.tree.map(lambda p: jnp.zeros(p.shape, p.dtype), layout.params)
        self._server = Server(self._rules, center, len(self._seen), compile_fold(self._rules))
        self._server.warm_up(trial_commit(self._rules, center)[0])
        return ""

    def door(self) -> None:
        """Return no address: workers send nothing here."""

    def meet(self, regions: Sequence[Any]) -> None:
        """Take the actors of the regions' servers."""
        self._regions = regions

    def start(self, center: Params, cadence: Cadence, saved: Checkpoint | None = None) -> None:
        """Take the initial center, and start the clock."""
        assert saved is None, "refused before training"
        self._server.reset(jax.tree.map(jnp.array, center), len(self._seen))
        self._cadence, self._snapshots = cadence, Snapshots()
        self._keep()
        self._began = time.perf_counter()

    def _keep(self) -> None:
        self._snapshots.add(self._version, self._time, self._samples, self._server.result)

    async def exchange(self, commit: Delivery) -> None:
        """Take the commit of a region's server; a repeated one changes nothing. Replies are sent when they are due."""
        region = commit.worker
        await self.look(region)
        if commit.sequence <= self._server.applied[region] or region in self._server.pending:
            return
        self._exchanges += 1
        now = time.perf_counter() - self._began
        self._note(Event(0, now, -1, "reached", owner=region).row())
        applied = self._server.deliver(commit._replace(message=jax.tree.map(jnp.array, commit.message)))
        for each, center in applied.replies.items() if applied else ():
            reply = self._server.applied[each], jax.tree.map(np.asarray, center)
            self._replying[each] = asyncio.create_task(self._ask(each, "merge", *reply))

    async def look(self, region: int) -> None:
        """Put what has happened in a region since it was last asked after all that is known."""
        async with self._asking[region]:
            rows, events, _, ended = await self._ask(region, "news", *self._seen[region])
            commits, others = self._seen[region]
            self._seen[region] = commits + len(rows), others + len(events)
            happened = sorted([*rows, *events], key=_when)
            for (_, between), told in groupby(happened, _when):
                for each in told if between else ():
                    self._note(each)
                if not between:
                    self._count(list(told))
        if ended is not None:
            status, reason = ended
            await self.end(status, reason if status in FINISHED else f"region {region}: {reason}")
        elif self._most is not None and self._version >= self._most:
            await self.end("stopped", f"stop.updates={self._most} reached")

    def _note(self, event: Row) -> None:
        """Take an event as the next thing that happened."""
        self._time = max(self._time, event["time_s"])
        self._events.append(event | {"update": self._version, "time_s": self._time})

    def _count(self, rows: list[Row]) -> None:
        """Take the rows of a region's update as the next thing that happened."""
        self._version, self._known = self._version + 1, self._server.version
        self._time = max(self._time, rows[0]["time_s"])
        self._samples += sum(row["samples"] for row in rows)
        self._rows += [row | {"update": self._version, "time_s": self._time} for row in rows]
        if self._cadence.due(self._version, self._time):
            self._keep()

    async def news(self, seen: int, events: int) -> tuple[list[Row], list[Row], int, tuple[str, str | None] | None]:
        """Return what is new in all regions; see `ParameterServer.news`. Raises what went wrong between servers."""
        await asyncio.gather(*map(self.look, range(len(self._regions))))
        for reply in self._replying.values():
            if reply.done():
                reply.result()
        del self._rows[: seen - self._forgotten]
        self._forgotten = seen
        return list(self._rows), self._events[events:], len(self._snapshots), self._ended

    async def end(self, status: str, reason: str | None) -> None:
        """End training in all regions."""
        if self._ended is None:
            self._ended = status, reason
            await self._all("end", status, reason)

    async def lose(self, workers: list[int], incarnation: int, reason: str) -> bool:
        """Give up lost workers; return whether they leave work undone."""
        own: dict[int, list[int]] = {}
        for worker in workers:
            own.setdefault(self._region[worker], []).append(worker)
        lost = [self._ask(region, "lose", each, incarnation, reason) for region, each in own.items()]
        return any(await asyncio.gather(*lost))

    async def settle(self) -> None:
        """Wait, once all workers have stopped, until no message between servers is under way."""
        await self._all("settle")
        await asyncio.gather(*self._replying.values())

    async def close(self) -> int:
        """Take what the regions have not sent, and a last snapshot; return the number of snapshots."""
        if not self._closed and (self._ended is None or self._ended[0] not in ("diverged", "failed")):
            rests: list[Delivery] = await self._all("rest")
            for region in late(self._server, [rest.steps for rest in rests]):
                self._server.deliver(rests[region])
            self._version += self._server.version > self._known
        self._closed = True
        if self._snapshots.last < self._version:
            self._keep()
        return len(self._snapshots)

    async def _all(self, method: str, *arguments: Any) -> list[Any]:
        """Call a method of all regions' servers."""
        return await asyncio.gather(*[self._ask(region, method, *arguments) for region in range(len(self._regions))])

    async def _ask(self, region: int, method: str, *arguments: Any) -> Any:
        """Call a method of a region's server.

        Raises:
            ConnectionError: the server is gone.
        """
        from ray.exceptions import RayActorError

        try:
            return await ask(self._regions[region], method, *arguments)
        except RayActorError:
            raise ConnectionError(f"the server of region {region} is gone") from None

    def final(self) -> Params:
        """Return what is kept."""
        return jax.tree.map(np.asarray, self._server.result)

    def snapshot(self, index: int) -> tuple[dict[str, Any], Params]:
        """Return `update`, `time_s` and `samples` of a snapshot, and its center."""
        return self._snapshots.get(index)

    def describe(self) -> dict[str, Any]:
        """Return what `run.json` says about the server: the number of commits of regions."""
        return {"exchanges": self._exchanges}


def _when(told: Row) -> tuple[int, bool]:
    """Return where a row of a region belongs in its order: events come after the update of their number."""
    return told["update"], "kind" in told

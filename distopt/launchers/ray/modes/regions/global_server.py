"""The global server, whose workers are the servers of regions.

Each region has an order of its own commits. The global server merges them into one, which a replay can follow: before
it takes the commit of a region, it asks what has happened there. So a region's commit comes after all updates that it
is made of, and those made with a reply come after the commits that the reply is made of.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from itertools import groupby

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.control.backend import Arrays, Backend, Numbers, ServerParts
from distopt.launchers.ray.modes.regions.protocol import GlobalServerApi, RegionApi, name_region_server
from distopt.launchers.ray.protocol import JournalPosition, ServerSetup
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.transport.link import Actor, Link
from distopt.launchers.ray.transport.shared_memory import make_zeros
from distopt.records import FINISHED, Checkpoint, Event, Row
from distopt.rules import DistributedOptimizer, Params
from distopt.runs.stops import Stop
from distopt.training.pipeline.trial import trial_commit
from distopt.training.server.messages import Delivery
from distopt.training.server.regions import late
from distopt.training.server.server import Server


class GlobalServer(Backend):
    """Its versions count the updates of all regions."""

    def __init__(self, parts: ServerParts) -> None:
        super().__init__(parts)
        regions = len(self.server.applied)
        self._regions: list[RegionApi] = []
        self._example_message, _ = trial_commit(self.server.optimizer, self.server.center)
        self._reading = [asyncio.Lock() for _ in range(regions)]
        self._positions = [JournalPosition()] * regions  # up to which each region's journal is read
        self._background: dict[int | str, asyncio.Future[object]] = {}  # the last reply to each region, and broadcasts
        self._used_steps = [0] * regions  # of each region's workers, when it was last read
        self._regional_updates = 0
        self._version_at_regional_update = 0  # of this server, at the last of them
        self._has_remainders = False
        self.ending.add_listener(self._stop_regions)

    @classmethod
    def make_server(cls, setup: ServerSetup, rules: DistributedOptimizer) -> Server:
        """Return the server of the rules above the regions."""
        assert rules.above, "else all workers have the same server"
        return Server(rules.above.rules, make_zeros(setup.shapes.params), rules.synchrony.groups or 1)

    def compile(self) -> None:
        """Compile the update."""
        self.server.warm_up(self._example_message)

    def connect(self, servers: Sequence[Actor]) -> None:
        """Connect to the regions."""
        self._regions = [RegionApi(Link(server)) for server in servers[1:]]
        for rank, region in enumerate(self._regions, 1):
            region.link.host = self.server_hosts.get(rank)
            region.link.open_streams(2)  # a commit may overtake the receipt of the last reply

    def start(self, center: Params) -> None:
        """Take the initial center."""
        self.server.reset(jax.tree.map(jnp.array, center), len(self._positions))

    @property
    def version(self) -> int:
        """The number of updates of all regions."""
        return self._regional_updates

    @serves(GlobalServerApi.deliver_commit)
    async def deliver_commit(self, commit: Delivery) -> None:
        """Take the commit of a region's server, and send the replies that are due."""
        region = commit.worker
        await self.read_region(region)
        if not self.is_new(commit) or region in self.server.pending or self._has_remainders:
            return
        self.journal.exchanges += 1
        self._append_event(Event(0, self.journal.read_clock(), -1, "reached", owner=region).row())
        applied = self.server.deliver(commit._replace(message=jax.tree.map(jnp.array, commit.message)))
        for receiver, reply in applied.replies.items() if applied else ():
            on_host = jax.tree.map(np.asarray, reply)
            merging = self._regions[receiver].merge_reply.call_async(self.server.applied[receiver], on_host)
            self._background[receiver] = asyncio.ensure_future(self._await_region(receiver, merging))

    @serves(GlobalServerApi.read_region)
    async def read_region(self, region: int) -> None:
        """Append what has happened in a region since it was last asked, and end training if it is over."""
        async with self._reading[region]:
            reading = self._regions[region].fetch_rows.call_async(self._positions[region])
            report = await self._await_region(region, reading)
            if self._has_remainders:  # a region that outlives another may still send, after the last snapshot
                return
            self._positions[region] = report.position
            self._used_steps[region] = report.used_steps
            self._append_rows(sorted([*report.commits, *report.events], key=_locate_row))
        if report.stop is None:
            time_s = 0.0  # the regions watch the time
            stop = self.setup.stop_policy.check_update(self.version, time_s, sum(self._used_steps))
        elif report.stop.status in FINISHED:
            stop = report.stop
        else:
            stop = report.stop._replace(reason=f"region {region}: {report.stop.reason}")
        if stop:
            self.ending.halt(stop)

    def _append_rows(self, rows: list[Row]) -> None:
        for (_, are_events), group in groupby(rows, _locate_row):
            if are_events:
                for event in group:
                    self._append_event(event)
            else:
                self._append_update(list(group))

    def _append_event(self, event: Row) -> None:
        time_s = self._advance_time(event["time_s"])
        self.journal.events.append(event | {"update": self.version, "time_s": time_s})

    def _append_update(self, rows: list[Row]) -> None:
        self._regional_updates += 1
        self._version_at_regional_update = self.server.version
        time_s = self._advance_time(rows[0]["time_s"])
        self.journal.samples += sum(row["samples"] for row in rows)
        self.journal.add_commits([row | {"update": self.version, "time_s": time_s} for row in rows])
        if self.journal.cadence.due(self.version, time_s):
            self.take_snapshot()

    def _advance_time(self, time_s: float) -> float:
        """Return the time of the next row, which must not be before that of the last one."""
        self.journal.update_time_s = max(self.journal.update_time_s, time_s)
        return self.journal.update_time_s

    @serves(GlobalServerApi.read_regions)
    async def read_regions(self) -> None:
        """Ask all regions what is new; raises what went wrong between servers."""
        await asyncio.gather(*map(self.read_region, range(len(self._regions))))
        for task in self._background.values():
            if task.done():
                task.result()

    @serves(GlobalServerApi.settle)
    async def settle(self) -> None:
        """Wait until no message between servers is under way."""
        await self._call_regions(lambda region: region.wait_for_commit.call_async())
        await asyncio.shield(asyncio.gather(*self._background.values()))

    def _stop_regions(self, stop: Stop) -> None:
        stopping = self._call_regions(lambda region: region.request_stop.call_async(stop))
        self._background["stop"] = asyncio.ensure_future(stopping)

    @serves(GlobalServerApi.collect_remainders)
    async def collect_remainders(self) -> None:
        """Take, when training is over, what the regions have not sent."""
        if self.ending.is_sound and not self._has_remainders:
            remainders = await self._call_regions(lambda region: region.commit_remainder.call_async())
            for region in late(self.server, [remainder.steps for remainder in remainders]):
                self.server.deliver(remainders[region])
            if self.server.version > self._version_at_regional_update:
                self._regional_updates += 1
        self._has_remainders = True

    def flush_rule(self) -> None:
        """Do nothing more: `collect_remainders` has ended the exchanges."""

    async def wait_for_states(self) -> None:
        """Wait until a checkpoint would have the states of the workers in all regions."""
        await self._call_regions(lambda region: region.wait_for_states.call_async())

    async def pause_at_cut(self) -> Sequence[Checkpoint]:
        """Pause all regions, let the messages between servers arrive, and return the regions' states."""
        await self.settle()  # also the end of the last pause
        await self._call_regions(lambda region: region.pause.call_async())
        self.journal.begin_pause()
        await self.settle()
        states = await self._call_regions(lambda region: region.copy_state.call_async())
        await self.read_regions()
        return states

    def resume_after_cut(self) -> None:
        """Let the regions continue; the end of training does that by itself."""
        self.journal.end_pause()
        if not self.ending.has_ended:
            resuming = self._call_regions(lambda region: region.resume.call_async())
            self._background["resume"] = asyncio.ensure_future(resuming)

    def save(self) -> tuple[Arrays, Numbers]:
        """Return the server, and the commits that wait for their quorum."""
        arrays, server_numbers = self.server.save()
        pending = self.server.pending.values()
        numbers = {
            "server": server_numbers,
            "pending": [[commit.worker, commit.sequence, commit.steps, commit.last] for commit in pending],
            "version": self._regional_updates,
            "known": self._version_at_regional_update,
        }
        return arrays | {"pending": [commit.message for commit in pending]}, numbers

    def describe_arrays(self, numbers: Numbers) -> Arrays:
        """Return the shapes of what `save` returned."""
        return self.server.save()[0] | {"pending": [self._example_message for _ in numbers["pending"]]}

    def load(self, arrays: Arrays, numbers: Numbers) -> None:
        """Restore what `save` returned."""
        self.server.load(arrays, numbers["server"])
        self._regional_updates = numbers["version"]
        self._version_at_regional_update = numbers["known"]
        for (region, sequence, steps, last), message in zip(numbers["pending"], arrays["pending"], strict=True):
            self.server.deliver(Delivery(region, sequence, message, steps, 0, {}, 0.0, 0.0, 0, last))

    def restart_workers(self) -> None:
        """Do nothing: workers ask their regions."""

    async def _call_regions[Result](self, call: Callable[[RegionApi], Awaitable[Result]]) -> list[Result]:
        calls = [self._await_region(index, call(region)) for index, region in enumerate(self._regions)]
        return await asyncio.gather(*calls)

    async def _await_region[Result](self, region: int, call: Awaitable[Result]) -> Result:
        """Return the result of a call of a region's server; raises ConnectionError if that is gone."""
        from ray.exceptions import RayActorError

        try:
            return await call
        except RayActorError:
            problem = f"{name_region_server(region)} is gone"
            raise ConnectionError(self._regions[region].link.name_host(problem)) from None


def _locate_row(row: Row) -> tuple[int, bool]:
    """Return a row's update and whether it is an event: events come after the update of their number."""
    return row["update"], "kind" in row

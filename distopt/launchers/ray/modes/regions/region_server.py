"""The server of a region: a parameter server for the workers there, and a worker of the global server."""

import asyncio
from collections.abc import Sequence

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.control.backend import Arrays, Numbers, ServerParts
from distopt.launchers.ray.control.server_state import copy_state
from distopt.launchers.ray.modes.regions.protocol import GlobalServerApi, RegionApi
from distopt.launchers.ray.modes.server.backend import ParameterServer
from distopt.launchers.ray.protocol import JournalPosition, Report
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.transport.link import Actor, Link
from distopt.records import Checkpoint, Event
from distopt.rules import Params, Reply
from distopt.runs.stops import Cause
from distopt.training.server.messages import Applied, Delivery
from distopt.training.server.regions import SAVED, Programs, Region
from distopt.training.server.trips import Trips


class RegionServer(ParameterServer):
    """Carries the messages of a `Region` to the global server and back."""

    def __init__(self, parts: ServerParts) -> None:
        super().__init__(parts)
        assert parts.rules.above, "else all workers have the same server"
        self._above = parts.rules.above
        self._programs = Programs.of(self._above)
        self._number = parts.setup.rank - 1
        self._region = self._make_region()
        # To end the run at a count of updates or steps, the global server must learn of every update soon.
        counts_updates = parts.setup.spec.limits.stop.updates is not None
        self._announces_updates = counts_updates or parts.setup.stop_policy.shared_steps is not None
        self._announcing: asyncio.Task[None] | None = None
        self._committing: asyncio.Task[None] | None = None
        self._merged_sequence = 0  # of the last commit whose reply was adopted
        self.members.add_wait_condition(lambda worker: worker in self._region.held)

    def _make_region(self) -> Region:
        trips = Trips(self._number + 1, self._above.period)
        return Region(self._number, self.server, self._above, self._programs, trips)

    def compile(self) -> None:
        """Compile the update, and the exchange with the global server."""
        super().compile()
        self._region.commit()
        self._region.merge(self.server.center)

    def connect(self, servers: Sequence[Actor]) -> None:
        """Connect to the global server."""
        self._global_server = GlobalServerApi(Link(servers[0]))
        self._global_server.link.open_streams(2)  # a reply may overtake the receipt of its commit

    def start(self, center: Params) -> None:
        """Take the initial center."""
        super().start(center)
        self._region = self._make_region()

    def take_snapshot(self) -> None:
        """Keep nothing: the global center is evaluated."""

    def write_replies(self, applied: Applied) -> Applied:
        """Answer the workers, and commit to the global server if it is time to."""
        if self._announces_updates and (self._announcing is None or self._announcing.done()):
            self._announcing = asyncio.create_task(self._global_server.read_region.call_async(self._number))
        applied, has_committed = self._region.updated(applied)
        if has_committed:
            self._committing = asyncio.create_task(self._send_commit(self._region.delivery))
        return super().write_replies(applied)

    async def _send_commit(self, commit: Delivery) -> None:
        """Send a commit to the global server, unless its update has diverged."""
        self.record_last_update()
        if not self.ending.is_caused_by(Cause.DIVERGENCE):
            await self._global_server.deliver_commit.call_async(_move_to_host(commit))

    @serves(RegionApi.merge_reply)
    def merge_reply(self, sequence: int, reply: Reply) -> None:
        """Adopt the reply to a commit, and answer the workers that waited for it."""
        if sequence <= self._merged_sequence:
            return
        self._merged_sequence = sequence
        self.record_last_update()
        self._fill_reply_slots(self._region.merge(jax.tree.map(jnp.array, reply)))
        event = Event(self.version, self.journal.read_clock(), -1, "merged", owner=self._number)
        self.journal.events.append(event.row())
        self.members.release_answered()
        self.members.offer_assignments()

    @serves(RegionApi.fetch_rows)
    def fetch_rows(self, position: JournalPosition) -> Report:
        """Return the rows after a position; raises what went wrong with the last commit."""
        if self._committing and self._committing.done():
            self._committing.result()
        self.record_last_update()
        report = self.journal.make_report(position, self.ending.stop)
        return report._replace(used_steps=self.server.progress.used_steps)

    @serves(RegionApi.wait_for_commit)
    async def wait_for_commit(self) -> None:
        """Wait until the last commit has reached the global server."""
        if self._committing:
            await self._committing

    @serves(RegionApi.wait_for_states)
    async def wait_for_states(self) -> None:
        """Wait until a checkpoint would have the states of this region's workers."""
        await super().wait_for_states()

    @serves(RegionApi.pause)
    def pause(self) -> None:
        """Let new commits wait."""
        self.gate.close()

    @serves(RegionApi.copy_state)
    async def copy_state(self) -> Checkpoint:
        """Return this server's state, with those of its workers."""
        await self._collect_states()
        return copy_state(self)

    @serves(RegionApi.resume)
    def resume(self) -> None:
        """Let commits pass again."""
        self.resume_after_cut()

    @serves(RegionApi.commit_remainder)
    def commit_remainder(self) -> Delivery:
        """Return a commit of what the global server has not got."""
        self._region.commit()
        return _move_to_host(self._region.delivery)

    def save(self) -> tuple[Arrays, Numbers]:
        """Return the server, and the state of its exchanges with the global one."""
        arrays, numbers = super().save()
        array_fields, number_fields = SAVED
        arrays["region"] = {field: getattr(self._region, field) for field in array_fields.values()}
        numbers["region"] = {field: getattr(self._region, field) for field in number_fields.values()}
        numbers["held"] = [*self._region.held]
        numbers["trips"] = self._region.trips.save()
        numbers["merged"] = self._merged_sequence
        return arrays, numbers

    def load(self, arrays: Arrays, numbers: Numbers) -> None:
        """Restore what `save` returned."""
        super().load(arrays, numbers)
        vars(self._region).update(arrays["region"], **numbers["region"])
        self._region.held = [*numbers["held"]]
        self._region.trips.load(numbers["trips"])
        self._merged_sequence = numbers["merged"]


def _move_to_host(commit: Delivery) -> Delivery:
    return commit._replace(message=jax.tree.map(np.asarray, commit.message))

"""The registry of workers that push their messages: it records their rounds, and no ordinary round waits for it."""

import asyncio
from collections.abc import Sequence

import numpy as np

from distopt.launchers.ray.control.backend import Arrays, Numbers, ServerParts
from distopt.launchers.ray.control.gate import wait_until
from distopt.launchers.ray.modes.gossip.protocol import Parcel
from distopt.launchers.ray.modes.gossip.pushed.protocol import PushRegistryApi, RoundPlan, Status
from distopt.launchers.ray.modes.gossip.rounds import RoundRegistry
from distopt.launchers.ray.protocol import ServerSetup
from distopt.launchers.ray.remote import serves
from distopt.records import Checkpoint
from distopt.rules import DistributedOptimizer
from distopt.training.server.ledger import ReportLedger
from distopt.training.server.messages import Delivery


class PushRegistry(RoundRegistry):
    """Its snapshots and checkpoints are those of rounds with turns, so each resumes the other's runs."""

    server: ReportLedger

    def __init__(self, parts: ServerParts) -> None:
        super().__init__(parts)
        self._plan = self._make_plan()
        self._wants_checkpoint = False
        self._changed = asyncio.Event()
        self.ending.add_listener(lambda _: self._end_rounds())

    @classmethod
    def make_server(cls, setup: ServerSetup, rules: DistributedOptimizer) -> ReportLedger:
        """Return a ledger that gives no turns."""
        with_turns = super().make_server(setup, rules)
        return ReportLedger(rules, with_turns.center, with_turns.peering, with_turns.ends)

    def _make_plan(self) -> RoundPlan:
        return RoundPlan(self.version, list(self.server.ends), dict(self.server.gone))

    @serves(PushRegistryApi.fetch_plan)
    def fetch_plan(self) -> RoundPlan:
        """Return the plan as it was when training began."""
        return self._plan

    @serves(PushRegistryApi.report_round)
    async def report_round(self, commit: Delivery) -> None:
        """Take a commit, and record the rounds that it completes."""
        if await self.admit(commit):
            if self._wants_checkpoint:
                self.journal.begin_pause()
            self.server.deliver(commit)
            self._advance_ledger()

    def _advance_ledger(self) -> None:
        self.record_last_update()  # decides whether that round is evaluated, before any worker hears of it
        if not self._wants_checkpoint:
            super()._advance_ledger()
        self._wake_watchers()

    def _end_rounds(self) -> None:
        self.server.stop_after()
        self._wake_watchers()

    def _wake_watchers(self) -> None:
        self._changed.set()
        self._changed.clear()

    @serves(PushRegistryApi.await_status)
    async def await_status(self, known: Status) -> Status:
        """Return the status once a further round is complete, a checkpoint begins, or training is over."""
        while self.server.active:
            if self.version > known.complete or (self._wants_checkpoint and not known.wants_checkpoint):
                evaluated = [number for number in self._open_snapshots if number > known.complete]
                return Status(self.version, evaluated, self._wants_checkpoint)
            await self._changed.wait()
        return Status(self.version, list(self._open_snapshots), is_over=True)

    @serves(PushRegistryApi.upload_replica)
    async def upload_replica(self, worker: int, round_number: int, payload: np.ndarray) -> None:
        """Take a replica. Its sender waits for slower ones, so that few replicas are in memory at a time."""
        if round_number in self._open_snapshots or round_number == self.server.ends[worker]:
            self.store_replica(worker, round_number, payload)
        await wait_until(lambda: min(self._open_snapshots, default=round_number) >= round_number)

    def continue_without(self, workers: Sequence[int], newly_lost: Sequence[int]) -> bool:
        """End training; return whether the lost workers leave rounds undone, or have taken replicas with them."""
        leave_work = not all(map(self._is_done, workers))
        self._remove_from_graph(newly_lost)
        self._wake_watchers()
        return leave_work

    def _orphan(self, gone: list[int], reason: str = "") -> None:
        """Give up the snapshots whose replicas were lost with their workers; the last round does without them."""
        for worker in gone:
            for number in list(self._open_snapshots):
                if number < self.server.applied[worker] and number not in self._replicas[worker]:
                    del self._open_snapshots[number]
                    reason = "earlier rounds cannot be evaluated, since it held their replicas"
        super()._orphan(gone, reason)

    async def wait_for_states(self) -> None:
        """Wait until a round is complete after which all workers have kept their states."""
        if self.setup.spec.limits.checkpoints.is_automatic:
            await wait_until(lambda: self.version > max([self._plan.start, *self._last_stateless.values()]))

    async def pause_at_cut(self) -> Sequence[Checkpoint]:
        """Stay at the last complete round until the workers have sent their states after it."""
        if self.version > self._plan.start:
            self._wants_checkpoint = True
            self._wake_watchers()
            await self._wait_for_states(self.version)
        return ()

    @serves(PushRegistryApi.upload_state)
    def upload_state(self, worker: int, round_number: int, state: np.ndarray, delayed: Sequence[Parcel]) -> None:
        """Keep a worker's part of a checkpoint. A late copy of the call changes nothing."""
        if round_number != self.version:
            return
        for parcel in delayed:
            self._buffers.get(self._slots, worker, parcel.buffer)[:] = parcel.payload
        self.local_states.put(worker, round_number, state)

    def resume_after_cut(self) -> None:
        """Record the rounds that were reported meanwhile."""
        self.journal.end_pause()
        self._wants_checkpoint = False
        self._advance_ledger()

    def load(self, arrays: Arrays, numbers: Numbers) -> None:
        """Restore a checkpoint, from whose round the plan then starts."""
        super().load(arrays, numbers)
        self._plan = self._make_plan()

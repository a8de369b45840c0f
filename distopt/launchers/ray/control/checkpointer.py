"""Consistent checkpoints in every mode: new commits wait until the backend is at a cut and its state is copied.

For an automatic checkpoint they wait on, off the clock, until the driver has evaluated the snapshots and written it.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import numpy as np

from distopt.launchers.ray.control.backend import Backend
from distopt.launchers.ray.control.ending import Ending
from distopt.launchers.ray.control.gate import wait_until
from distopt.launchers.ray.control.journal import Journal
from distopt.launchers.ray.control.server_state import copy_state, join_states, restore_state
from distopt.launchers.ray.protocol import JournalPosition, Report, ServerApi
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.transport.link import describe_failure
from distopt.records import Checkpoint
from distopt.runs import checkpoints
from distopt.runs.stops import Cause, Stop
from distopt.system.terminal import run_warnings


class Cut(NamedTuple):
    """A checkpoint, and the part of the journal that precedes it."""

    checkpoint: Checkpoint
    position: JournalPosition
    snapshots: int


class Checkpointer:
    """Takes and restores the checkpoints of a backend."""

    def __init__(self, backend: Backend, journal: Journal, ending: Ending) -> None:
        self._backend = backend
        self._journal = journal
        self._ending = ending
        self._is_automatic = backend.setup.spec.limits.checkpoints.is_automatic
        self._task: asyncio.Future[None] | None = None
        self._cut: Cut | None = None  # until the driver has it
        self._stop_afterwards: Stop | None = None
        self._requested_at_s = 0.0
        self._last_update = 0  # of the last checkpoint
        self.skipped_update = 0  # of the last one that failed
        ending.add_listener(lambda _: self.cancel())

    @serves(ServerApi.request_checkpoint)
    def request(self, then: Stop | None = None) -> None:
        """Begin a checkpoint unless one is under way, or the driver may still be reading the last one."""
        self._stop_afterwards = self._stop_afterwards or then
        if self._task is None and self._cut is None and not self._ending.has_ended:
            self._requested_at_s = self._journal.read_clock()
            self._task = asyncio.ensure_future(self._take_checkpoint())
            self._task.add_done_callback(self._resume_training)

    @serves(ServerApi.take_last_checkpoint)
    async def take_last(self) -> None:
        """Take a checkpoint of what a worker's failure has left, or warn that there is none."""
        self._backend.record_last_update()
        if self._backend.version <= self._last_update or self._ending.is_caused_by(Cause.DIVERGENCE):
            return
        try:
            self._keep_cut(await self._backend.cut_after_failure())
        except Exception as error:  # of any other process; the model is still to be saved
            self._skip(error)

    def cancel(self) -> None:
        """Give up the checkpoint under way."""
        if self._task:
            self._task.cancel()

    def make_report(self, position: JournalPosition, checkpointed_update: int) -> Report | None:
        """Return a checkpoint that the driver lacks, with the rows before it. One that it has is dropped."""
        if self._cut is None or self._cut.checkpoint.update <= checkpointed_update:
            self._cut = None
            return None
        report = self._journal.make_report(position, stop=None, end=self._cut.position)
        return report._replace(snapshots=self._cut.snapshots, checkpoint=self._cut.checkpoint._replace(arrays={}))

    @serves(ServerApi.fetch_checkpoint_arrays)
    def fetch_arrays(self) -> Mapping[str, np.ndarray]:
        """Return the checkpoint's arrays."""
        assert self._cut is not None, "it is kept until the driver has it"
        return self._cut.checkpoint.arrays

    def restore(self, state: Checkpoint) -> None:
        """Restore this server's state."""
        restore_state(self._backend, state)
        self._last_update = state.update

    async def _take_checkpoint(self) -> None:
        await self._backend.wait_for_states()
        self._keep_cut(await self._backend.pause_at_cut())
        if self._is_automatic:
            await wait_until(lambda: self._cut is None or self._stop_afterwards is not None)

    def _keep_cut(self, other_states: Sequence[Checkpoint]) -> None:
        own_state = copy_state(self._backend)
        if own_state.update <= self._last_update or self._ending.is_caused_by(Cause.DIVERGENCE):
            return
        checkpoint = join_states(own_state, other_states)
        self._cut = Cut(checkpoint, self._journal.position, len(self._journal.snapshots))
        self._last_update = checkpoint.update

    def _skip(self, error: BaseException) -> None:
        run_warnings.add(checkpoints.describe_failure(describe_failure(error)))
        self.skipped_update = self._backend.version

    def _resume_training(self, task: asyncio.Future[None]) -> None:
        self._task = None
        if not task.cancelled() and (error := task.exception()):
            self._skip(error)
        if self._stop_afterwards and not task.cancelled():  # else the driver asks again
            self._backend.request_stop(self._stop_afterwards)
        elif not (self._ending.has_ended or self._is_automatic):
            paused_at_s = max(self._requested_at_s, self._journal.update_time_s)  # the cut may follow further updates
            self._journal.checkpoint_s += self._journal.read_clock() - paused_at_s
        self._backend.resume_after_cut()

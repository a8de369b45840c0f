"""The service of every server-side actor: it assembles the parts, and answers the calls that all modes share."""

import asyncio
from collections.abc import Sequence

import numpy as np

from distopt.launchers.ray.control.backend import Backend, ServerParts
from distopt.launchers.ray.control.checkpointer import Checkpointer
from distopt.launchers.ray.control.ending import Ending
from distopt.launchers.ray.control.gate import CommitGate
from distopt.launchers.ray.control.journal import Journal
from distopt.launchers.ray.control.local_state import LocalStates
from distopt.launchers.ray.control.membership import Members
from distopt.launchers.ray.protocol import (
    Assignment,
    JournalPosition,
    Report,
    SenderId,
    ServerApi,
    ServerSetup,
    Snapshot,
    WorkerApi,
)
from distopt.launchers.ray.remote import Service, serves
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.launchers.ray.transport.link import Actor, Link
from distopt.records import Checkpoint, Row
from distopt.rules import Params
from distopt.runs.provenance import peak_memory
from distopt.runs.stops import Stop
from distopt.system import process
from distopt.system.terminal import run_warnings
from distopt.training.pipeline.stages import build_rules
from distopt.training.plan.cadence import Cadence
from distopt.trees import tree_bytes


class Controller(Service):
    """Serves `ServerApi`. The backend serves the calls of its mode."""

    def __init__(self, setup: ServerSetup, backend_class: type[Backend]) -> None:
        super().__init__(setup.spec.execution.faults.timeout_s)
        process.expect_model(tree_bytes(setup.shapes.params))
        rules = build_rules(setup.source).optimizer
        server = backend_class.make_server(setup, rules)
        window = setup.spec.limits.window
        self._journal = Journal(excludes_pauses=setup.spec.limits.checkpoints.is_automatic)
        self._ending = Ending()
        self._local_states = LocalStates(setup.state_shapes, setup.workers)
        self._members = Members(
            server, self._journal, self._ending, self._local_states, setup.step_limits, window, setup.epoch
        )
        gate = CommitGate(self._ending)
        parts = ServerParts(setup, rules, server, self._journal, self._ending, gate, self._local_states, self._members)
        self.backend = backend_class(parts)
        self._checkpointer = Checkpointer(self.backend, self._journal, self._ending)
        self._uploaded_checkpoint: Checkpoint | None = None
        self.add_part(self.backend)
        self.add_part(self._checkpointer)

    @serves(ServerApi.compile)
    def compile(self) -> None:
        """Compile the backend's programs."""
        self.backend.compile()
        process.hand_back_memory()

    @serves(ServerApi.open_endpoint)
    def open_endpoint(self) -> Endpoint:
        """Return where workers reach the backend's slots."""
        return self.backend.open_endpoint(self.locate().node)

    @serves(ServerApi.transfer_bytes)
    def transfer_bytes(self, payload: np.ndarray | None, reply_bytes: int) -> np.ndarray:
        """Return so many bytes."""
        return np.zeros(reply_bytes, np.uint8)

    @serves(ServerApi.connect)
    async def connect(self, servers: Sequence[Actor]) -> None:
        """Ping all servers, so that no later call has to open a connection, and give them to the backend."""
        if len(servers) > 1:
            locations = await asyncio.gather(*(ServerApi(Link(server)).ping.call_async() for server in servers))
            self.backend.server_hosts = {rank: location.host for rank, location in enumerate(locations)}
        await asyncio.to_thread(self.backend.connect, servers)  # meanwhile it answers the others

    @serves(ServerApi.upload_checkpoint)
    def upload_checkpoint(self, state: Checkpoint) -> None:
        """Keep a checkpoint until the initial center is here."""
        self._uploaded_checkpoint = state

    @serves(ServerApi.initialize)
    async def initialize_from_worker(self, worker: Actor, cadence: Cadence) -> None:
        """Fetch this server's part of the initial center, and initialize."""
        setup = self.backend.setup
        center = await WorkerApi(Link(worker)).fetch_initial_center.call_async(setup.rank, setup.shards)
        self.initialize(center, cadence, self._uploaded_checkpoint)
        self._uploaded_checkpoint = None

    def initialize(self, center: Params, cadence: Cadence, checkpoint: Checkpoint | None) -> None:
        """Take the initial center, restore a checkpoint if there is one, and keep the first snapshot."""
        self._journal.cadence = cadence
        self.backend.start(center)
        if checkpoint:
            self._checkpointer.restore(checkpoint)
            self.backend.restart_workers()
        self.backend.take_snapshot()
        process.hand_back_memory()

    @serves(ServerApi.start_clock)
    def start_clock(self, delay_s: float = 0.0) -> None:
        """Start the clock."""
        self._journal.start_clock(delay_s)

    @serves(ServerApi.next_assignment)
    async def next_assignment(self, sender: SenderId, worker: int, sequence: int) -> Assignment | None:
        """Return a worker's next assignment."""
        return await self.backend.next_assignment(sender, worker, sequence)

    @serves(ServerApi.fetch_report)
    def fetch_report(self, position: JournalPosition, checkpointed_update: int) -> Report:
        """Return the rows after a position, up to a new checkpoint if there is one."""
        self.backend.record_last_update()
        up_to_checkpoint = self._checkpointer.make_report(position, checkpointed_update)
        report = up_to_checkpoint or self._journal.make_report(position, self._ending.stop)
        return report._replace(skipped_update=self._checkpointer.skipped_update, warnings=sorted(run_warnings))

    @serves(ServerApi.lose_workers)
    def lose_workers(self, workers: Sequence[int], incarnation: int, reason: str) -> bool:
        """Give up an incarnation of some workers; return whether they leave work undone."""
        self.backend.record_last_update()
        newly_lost = self._members.lose(workers, incarnation, reason)
        self._checkpointer.cancel()  # it may wait for these workers, and the driver asks again
        return self.backend.continue_without(workers, newly_lost)

    @serves(ServerApi.request_stop)
    def request_stop(self, stop: Stop) -> None:
        """End training as soon as the mode can."""
        self.backend.request_stop(stop)

    @serves(ServerApi.close)
    def close(self) -> list[int]:
        """Take a last snapshot, and return the updates of all snapshots."""
        self.backend.record_last_update()
        if self._ending.is_sound:
            self.backend.flush_rule()
        if self._journal.snapshots.last < self.backend.version:
            self.backend.take_snapshot()
        return self._journal.snapshots.updates

    @serves(ServerApi.fetch_snapshot)
    def fetch_snapshot(self, index: int, evaluated: int = 0) -> Snapshot:
        """Return a snapshot, and forget the first `evaluated` ones."""
        return Snapshot(*self._journal.snapshots.get(index, evaluated))

    @serves(ServerApi.fetch_center)
    def fetch_center(self, index: int) -> Params:
        """Return the center of a snapshot."""
        return self._journal.snapshots.peek(index)

    @serves(ServerApi.describe)
    def describe(self) -> Row:
        """Return what `run.json` says about the server."""
        return {
            "exchanges": self._journal.exchanges,
            "checkpoint_s": self._journal.checkpoint_s,
            "server_memory_bytes": peak_memory(),
        }

"""The workers' side of an exchange mode: what the loop in `worker_loop.py` calls between two windows."""

import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import NamedTuple

import numpy as np

from distopt.launchers.ray.control import local_state
from distopt.launchers.ray.protocol import Assignment, ServerApi, WorkerSetup
from distopt.launchers.ray.stalls import StallTimer
from distopt.launchers.ray.team.members import Solo
from distopt.launchers.ray.transport.channel import Channel, Endpoint
from distopt.launchers.ray.transport.link import Link
from distopt.launchers.ray.transport.probe import probe_link
from distopt.launchers.ray.transport.shared_memory import DOWN, KEPT, UP, Wire, spills
from distopt.records import Row
from distopt.rules import Reply
from distopt.system.files.scratch import Scratch
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import shapes
from distopt.training.schedule.progress import NO_PROGRESS
from distopt.training.server.messages import Delivery
from distopt.training.worker.state import FinishedWindow, WorkerState
from distopt.training.worker.worker_programs import Replica

MANY = 1_000_000  # more than there are workers, so that every process has a seed of its own for injected faults


class Ended(Exception):
    """The server says that training has ended."""


class PendingReply:
    """A reply that a worker adopts in its next window."""

    def __init__(self, exchange: Future[Reply]) -> None:
        self.waited_s = 0.0
        self._exchange = exchange
        self._began = time.perf_counter()
        self._exchange_s = 0.0
        exchange.add_done_callback(self._note_end)

    def __call__(self) -> Reply:
        """Wait for the reply; raises Ended if the commit does not count, because training has ended."""
        began = time.perf_counter()
        reply = self._exchange.result()
        self.waited_s = time.perf_counter() - began
        return reply

    @property
    def hidden_s(self) -> float:
        """How long the worker computed while the exchange was under way."""
        return max(0.0, self._exchange_s - self.waited_s)

    def _note_end(self, _: Future[Reply]) -> None:
        self._exchange_s = time.perf_counter() - self._began


class ClientParts(NamedTuple):
    """The parts of a worker actor that its client works with."""

    setup: WorkerSetup
    experiment: Experiment
    replica: Replica  # the compiled programs
    team: Solo  # only its leader calls servers

    def open_channel(self, server: int, workers: Sequence[int], slot_sizes: Sequence[int] = ()) -> Channel:
        """Connect some of the hosted workers to the server with an index."""
        fault_seed = self.setup.workers[0] + MANY * self.setup.sender.incarnation
        link = Link(self.setup.servers[server], self.setup.spec.execution.faults.chaos, fault_seed)
        return Channel(link.open(len(workers)), workers, slot_sizes)


class Client:
    """How the workers of one process exchange; their threads call it. The constructor compiles its programs."""

    sends_from_host = False  # whether it reads a commit's message only on the host

    def __init__(self, parts: ClientParts) -> None:
        self._experiment = parts.experiment
        self._replica = parts.replica
        self._team = parts.team
        self._workers = parts.setup.workers
        self._sender = parts.setup.sender
        self._channels = self._open_channels(parts)
        self._first_servers = {
            worker: min(server for server, channel in self._channels.items() if worker in channel.workers)
            for worker in self._workers
        }
        self._shapes = shapes(parts.experiment)
        self._synchrony = parts.experiment.method.optimizer.synchrony
        self.state_wire = Wire(local_state.checkpoint_layout(parts.experiment))
        self._has_state_slots = bool(local_state.slot_layout(parts.experiment))  # at a server on this node
        is_needed = local_state.is_always_needed(parts.experiment) or self._sender.incarnation > 0
        self._always_keeps_states = is_needed or not self.state_wire.payload_bytes
        self._is_asked_for_states = False
        self._state_buffers: dict[tuple[int, int], np.ndarray] = {}  # by worker, for odd and even commits
        self._transfer_times: dict[str, list[list[float]]] | None = None  # by direction
        self.pending: dict[int, PendingReply] = {}  # by worker, with overlap
        self.timers: list[StallTimer] = []  # of the mode's own tasks that may stall
        self.progress = dict.fromkeys(self._workers, NO_PROGRESS)  # by worker, as the answer to its last commit has it

    @classmethod
    def prepare_process(cls, setup: WorkerSetup) -> Callable[[ClientParts], "Client"]:
        """Do what the mode needs before the process first uses JAX, and return the constructor of the client."""
        return cls

    @classmethod
    def _open_channels(cls, parts: ClientParts) -> dict[int, Channel]:
        """Connect to the servers that the hosted workers call; return the channels by the server's index."""
        return {0: parts.open_channel(0, parts.setup.workers)}

    def attach(self, endpoints: Sequence[Endpoint]) -> None:
        """Open shared memory or streams."""
        for server, channel in self._channels.items():
            channel.attach(endpoints[server], self._experiment.workers)

    def probe_links(self) -> None:
        """Measure the link to the first server, which `describe` reports, if commits cross it on streams."""
        channel = self._channels[self._first_servers[self._workers[0]]]
        if channel.slots or not channel.link.has_streams:
            return
        transfer = ServerApi(Link(channel.link.actor)).transfer_bytes  # without injected faults
        transfer(None, 0)  # connects
        self._transfer_times = {
            "up": probe_link(lambda size: transfer(np.zeros(size, np.uint8), 0), channel.slot_sizes[UP]),
            "down": probe_link(lambda size: transfer(None, size), channel.slot_sizes[DOWN]),
        }

    def keep_states(self) -> None:
        """Keep each worker's state with its commits, since a checkpoint is to follow; raises NoRoom."""
        if self._team.leads and not self._always_keeps_states:
            self._reserve_states()
        self._is_asked_for_states = True

    def stop_keeping_states(self) -> None:
        """Take back `keep_states`."""
        self._is_asked_for_states = False

    @property
    def _keeps_states(self) -> bool:
        """Whether the next commit gets a copy of its worker's state."""
        return self._always_keeps_states or self._is_asked_for_states

    def _reserve_states(self) -> None:
        """Make the buffers for the workers' states, so that no commit lacks the room; raises NoRoom."""
        for worker in self._workers:
            self._find_state_buffer(worker, 0)
            self._find_state_buffer(worker, 1)

    def _write_local_state(self, state: object, worker: int, sequence: int) -> np.ndarray | None:
        """Write a worker's state into its slot at the first server, if any is kept; without slots return a buffer."""
        if not self.state_wire.payload_bytes:
            return None
        slots = self._channels[self._first_servers[worker]].slots
        if slots and self._has_state_slots:
            self.state_wire.write(state, slots.get(KEPT, worker, sequence))
            return None
        buffer = self._find_state_buffer(worker, sequence)
        self.state_wire.write(state, buffer)
        return buffer

    def _find_state_buffer(self, worker: int, sequence: int) -> np.ndarray:
        key = worker, sequence % 2
        if key not in self._state_buffers:
            size = self.state_wire.buffer_bytes
            storage = Scratch(in_memory=0 if spills(self._experiment.workers, size) else size)
            self._state_buffers[key] = storage.empty((size,))
        return self._state_buffers[key]

    def request_assignment(self, worker: int, sequence: int) -> Assignment | None:
        """Ask what a worker trains on after a commit; None: it stops."""
        server = ServerApi(self._channels[self._first_servers[worker]].link)
        return server.next_assignment(self._sender, worker, sequence)

    def begin_window(self, worker: int, sequence: int, state: WorkerState) -> None:
        """Note a worker's state before the window of its commit number `sequence`."""

    def is_server_free(self, worker: int) -> bool:
        """Return whether the server has nothing to do, for windows that end then."""
        raise NotImplementedError

    def pull(self, worker: int, sequence: int, finished: FinishedWindow) -> FinishedWindow:
        """Fetch the center, and make the commit that waited for it."""
        raise NotImplementedError

    def exchange(self, commit: Delivery, finished: FinishedWindow) -> tuple[WorkerState, bool]:
        """Send a window's commit until its outcome is known; return the state after it, and whether the worker stops.

        Args:
            commit: describes the window, and lacks its message.
            finished: the window.

        Raises:
            Ended: the commit does not count, because training has ended.
        """
        raise NotImplementedError

    def finish(self, worker: int, sequence: int, state: WorkerState) -> None:
        """Wait until a worker's last commit has arrived."""
        if pending := self.pending.pop(worker, None):
            pending()

    def upload_last_snapshots(self) -> None:
        """In a mode that `deadlocks`: send the held snapshots and the latest center. Any thread may call it."""
        raise NotImplementedError

    def describe(self) -> Row:
        """Return how arrays travel to the first server, and the numbers of calls, retries and injected faults."""
        first = self._channels[self._first_servers[self._workers[0]]]
        links = [channel.link for channel in self._channels.values()]
        description = {
            "shared_memory": first.slots is not None,
            "streams": len(first.workers) if first.link.has_streams and not first.slots else 0,
            "line": self._transfer_times,
            "calls": sum(link.calls for link in links),
            "repeated_calls": sum(link.retries for link in links),
        }
        faults: Counter[str] = Counter()
        for link in links:
            faults.update(link.chaos.done if link.chaos else {})
        return description | ({"faults": dict(faults)} if faults else {})


def make_state_wire(experiment: Experiment) -> Wire:
    """Return the layout of the state in a server's slots."""
    return Wire(local_state.slot_layout(experiment))

"""A worker's half of rounds across nodes: push the message, mix those of the neighbours, and report afterwards."""

import asyncio
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, InvalidStateError, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import lru_cache, partial

import numpy as np

from distopt.launchers.ray.control.client import ClientParts, Ended
from distopt.launchers.ray.modes.gossip.client import MixingClient
from distopt.launchers.ray.modes.gossip.protocol import Parcel
from distopt.launchers.ray.modes.gossip.pushed.connections import Inbox, Sender
from distopt.launchers.ray.modes.gossip.pushed.history import History, choose_lead
from distopt.launchers.ray.modes.gossip.pushed.protocol import (
    InboxAddress,
    Peer,
    PeerApi,
    PushedMessage,
    PushRegistryApi,
    RoundPlan,
)
from distopt.launchers.ray.modes.gossip.pushed.uploads import Uploader
from distopt.launchers.ray.protocol import Assignment
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.launchers.ray.transport.link import Link
from distopt.records import Row
from distopt.rules import Message
from distopt.rules.peering import Heard
from distopt.training.server.ledger import list_committers, make_turn
from distopt.training.server.messages import Delivery
from distopt.training.worker.state import FinishedWindow, WorkerState


class PushClient(MixingClient):
    """Background threads send messages and reports, and one of them watches the registry's status."""

    _registry: PushRegistryApi
    _plan: RoundPlan  # from `attach` on

    def __init__(self, parts: ClientParts) -> None:
        super().__init__(parts)
        self._registry = PushRegistryApi(self._channel.link)
        lead = choose_lead(self._replica_wire.buffer_bytes, self._peering.lag)
        self._history = History(self._workers, self.state_wire, lead)
        if self._always_keeps_states:
            self._reserve_states()
        self._inbox = Inbox(self._buffers.wire.buffer_bytes)
        self._senders: dict[int, Sender] = {}  # by the worker that they reach
        self._get_graph = lru_cache(lead)(self._build_graph)
        # No report waits for an earlier one, since its arrival is the time of its round.
        self._reporting = ThreadPoolExecutor(lead * len(self._workers), thread_name_prefix="report")
        self._starting = threading.Lock()
        self._is_watching = False
        self._outcome: Future[None] = Future()  # set once all is uploaded, or a background thread has failed

    def _reserve_states(self) -> None:
        self._history.reserve_states()

    # Start-up

    def attach(self, endpoints: Sequence[Endpoint]) -> None:
        """Fetch the plan. The registry's slots stay closed."""
        self._plan = self._registry.fetch_plan()

    @serves(PeerApi.open_inbox)
    def open_inbox(self) -> InboxAddress:
        """Listen for messages on this node's address."""
        import ray

        return InboxAddress(self._workers, self._inbox.token, self._inbox.listen(ray.util.get_node_ip_address()))

    @serves(PeerApi.connect_peers)
    async def connect_peers(self, peers: Sequence[Peer]) -> None:
        """Connect to the other actors whose workers hear one of these in some round."""
        timeout_s = self._experiment.spec.execution.faults.timeout_s
        for peer in peers:
            workers = peer.inbox.workers
            hears = self._peering.whole or self._peering.topology.ever[np.ix_(workers, self._workers)].any()
            if hears and workers != self._workers:
                sender = Sender(peer.inbox, partial(self._send_over_ray, peer), timeout_s)
                self._senders |= dict.fromkeys(workers, sender)
        for sender in set(self._senders.values()):
            await asyncio.to_thread(sender.is_ready.wait)

    def request_assignment(self, worker: int, sequence: int) -> Assignment | None:
        """Ask where a worker continues after a checkpoint. One that is done waits for the others, as in `finish`."""
        self._plan = self._registry.fetch_plan()
        assignment = super().request_assignment(worker, sequence)
        if assignment is None:
            self._wait_for_uploads()
        return assignment

    # A round

    def exchange(self, commit: Delivery, finished: FinishedWindow) -> tuple[WorkerState, bool]:
        """Push the worker's message, and mix it with those of the neighbours once they are here."""
        worker = commit.worker
        number = commit.sequence
        self._start_watching()
        try:
            if number > self._plan.ends[worker]:
                raise Ended
            self._push_to_hearers(PushedMessage(worker, number, self._buffers.wire.pack(finished.message)))
            commit = self._describe_message(commit, finished.message)
            turn = make_turn(number, self._get_graph(number), worker)
            others = [self._receive_message(sender, number - self._peering.lag) for sender in turn.workers[1:]]
            state = self._adopt_mix(finished, others, turn)
            commit = commit._replace(has_state=self._keeps_states)
            self._history.add(worker, number, self._select_replica(state), state if commit.has_state else None)
        except Ended:
            self._wait_for_uploads()
            raise
        with suppress(RuntimeError):  # training has just ended
            self._reporting.submit(self._report_round, commit)
        return state, number == self._plan.ends[worker]

    def _build_graph(self, number: int) -> Heard:
        return self._peering.heard(number, list_committers(number, self._plan.ends), gone=self._plan.gone)

    def _push_to_hearers(self, message: PushedMessage) -> None:
        """Send a message once to each actor that will mix it."""
        self._inbox.put(message)
        mixed_in = message.round_number + self._peering.lag
        if mixed_in > self._plan.ends[message.sender]:  # its sender has left the graph by then
            return
        sources = self._get_graph(mixed_in).sources
        hearers = sources[(sources == message.sender).any(axis=1), 0].tolist()
        for sender in {self._senders[hearer] for hearer in hearers if hearer not in self._workers}:
            sender.push(message)

    def _receive_message(self, sender: int, number: int) -> Message:
        if number <= self._plan.start:  # it is part of the checkpoint
            return self._read_buffer(sender, number % self._buffers.count)
        return self._buffers.wire.read(self._inbox.wait_for(sender, number))

    def finish(self, worker: int, sequence: int, state: WorkerState) -> None:
        """Wait until all workers are done, so that the snapshots take no bandwidth from them."""
        self._wait_for_uploads()

    def _wait_for_uploads(self) -> None:
        """Wait until training is over and the registry has all replicas; raises the error of a background thread."""
        self._start_watching()
        self._outcome.result()

    # In the background

    def _report_round(self, commit: Delivery) -> None:
        with self._forwarding_errors():
            self._registry.report_round(commit)

    def _send_over_ray(self, peer: Peer, message: PushedMessage) -> bool:
        from ray.exceptions import ActorDiedError

        with self._forwarding_errors(), suppress(ActorDiedError):  # the driver notices that, and ends training
            return PeerApi(Link(peer.actor)).push_message(peer.inbox.token, message)
        return False

    @serves(PeerApi.push_message)
    def push_message(self, token: bytes, message: PushedMessage) -> bool:
        """Take a message that came over Ray, unless it is a late one of this actor's previous run."""
        if is_accepted := self._inbox.accepts(token):
            self._inbox.put(message)
        return is_accepted

    def _start_watching(self) -> None:
        with self._starting:
            if not self._is_watching:
                self._is_watching = True
                self._history.advance(self._plan.start)
                threading.Thread(target=self._watch_registry, daemon=True, name="status").start()

    def _watch_registry(self) -> None:
        with self._forwarding_errors():
            has_goals = bool(self._experiment.evaluation.goals)
            uploader = Uploader(self._registry, self._plan, self._history, self._list_delayed, sends_at_once=has_goals)
            while not (status := self._registry.await_status(uploader.status)).is_over:
                self._inbox.drop_until(status.complete - self._peering.lag)
                uploader.answer(status)
            self._stop_rounds()
            uploader.answer(status)
            self._reporting.shutdown()  # no report may reach the registry's next run
            self._outcome.set_result(None)

    def _list_delayed(self, worker: int, cut: int) -> list[Parcel]:
        """Return a worker's messages up to a round that are mixed after it, unless the registry has restored them."""
        rounds = range(max(cut - self._peering.lag, self._plan.start) + 1, cut + 1)
        return [Parcel(worker, number % self._buffers.count, self._inbox.wait_for(worker, number)) for number in rounds]

    @contextmanager
    def _forwarding_errors(self) -> Iterator[None]:
        """Let the workers raise the first error of a background thread."""
        try:
            yield
        except Exception as error:
            with suppress(InvalidStateError):
                self._outcome.set_exception(error)
            self._stop_rounds()

    def _stop_rounds(self) -> None:
        self._history.close()
        self._inbox.close()
        for sender in set(self._senders.values()):
            sender.close()

    def describe(self) -> Row:
        """Return the numbers of calls, and of working connections to other worker actors."""
        return super().describe() | {"streams": sum(sender.has_connection for sender in set(self._senders.values()))}

"""The workers' side of exchanges with a parameter server."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

import numpy as np

from distopt.launchers.ray.control.client import Client, ClientParts, PendingReply, make_state_wire
from distopt.launchers.ray.control.local_state import LocalStates, checkpoint_layout
from distopt.launchers.ray.modes.server.connection import CommitOutcome, ServerConnection
from distopt.launchers.ray.modes.server.held_states import always_sends_state, may_inherit_after
from distopt.launchers.ray.modes.server.protocol import ParameterServerApi, StateHolderApi, Wires
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.team.members import DECISIONS, REPLIES
from distopt.launchers.ray.transport.channel import Channel, Endpoint
from distopt.launchers.ray.transport.link import Link
from distopt.rules import Message, Reply
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import Shapes, shapes
from distopt.training.server.messages import Delivery
from distopt.training.worker.state import FinishedWindow, WorkerState


class ServerClient(Client):
    """Workers send their commits to a server, and adopt its replies."""

    sends_from_host = True

    def __init__(self, parts: ClientParts) -> None:
        super().__init__(parts)
        self._faults = parts.setup.spec.execution.faults  # as the driver has decided them
        self._connections = {
            server: ServerConnection(channel, self._find_shapes(parts.experiment, server))
            for server, channel in self._channels.items()
        }
        threads = len(self._workers) * len(parts.setup.servers)
        self._senders = ThreadPoolExecutor(threads, thread_name_prefix="sending")
        self._held_states = LocalStates(checkpoint_layout(parts.experiment), parts.experiment.workers)
        self._holding_workers: set[int] = set()  # whose states stay in this process
        self._always_keeps_states |= self._has_state_slots  # they are small, and cross no link

    @classmethod
    def _find_shapes(cls, experiment: Experiment, server: int) -> Shapes:
        """Return the shapes of what the server with an index receives and sends."""
        return shapes(experiment)

    @classmethod
    def _open_channels(cls, parts: ClientParts) -> dict[int, Channel]:
        slot_sizes = Wires(shapes(parts.experiment)).list_slot_sizes(make_state_wire(parts.experiment))
        return {0: parts.open_channel(0, parts.setup.workers, slot_sizes)}

    def attach(self, endpoints: Sequence[Endpoint]) -> None:
        """Open shared memory or streams, and tell servers without slots for its workers' states that it holds them."""
        import ray

        super().attach(endpoints)
        if not self.state_wire.payload_bytes or always_sends_state(self._faults):
            return
        for server in set(self._first_servers.values()):
            channel = self._channels[server]
            if channel.slots is None or not self._has_state_slots:
                own_actor = ray.get_runtime_context().current_actor
                ParameterServerApi(Link(channel.link.actor)).add_state_holder(channel.workers, own_actor)
                self._holding_workers.update(channel.workers)

    @serves(StateHolderApi.read_state)
    def read_state(self, worker: int, sequence: int) -> np.ndarray | None:
        """Return a state that this actor holds."""
        return self._held_states.get(worker, sequence)

    def _find_connection(self, worker: int) -> ServerConnection:
        return self._connections[self._first_servers[worker]]

    def is_server_free(self, worker: int) -> bool:
        """Return whether no commit waits at the server."""
        return self._find_connection(worker).is_free(worker)

    def pull(self, worker: int, sequence: int, finished: FinishedWindow) -> FinishedWindow:
        """Fetch the center, and make the commit that waited for it."""
        center = self._find_connection(worker).pull(self._sender, worker, sequence) if self._team.leads else None
        return self._replica.commit(finished, self._team.scatter(DECISIONS, center, self._shapes.center))

    def exchange(self, commit: Delivery, finished: FinishedWindow) -> tuple[WorkerState, bool]:
        """Send a commit until its outcome is known, and return the state after it. Only `Ended` stops a worker."""
        if not self._always_keeps_states:
            commit = commit._replace(has_state=self._team.broadcast(DECISIONS, self._keeps_states))
        local_state = self._gather_local_state(commit, finished)
        message = finished.message
        if self._synchrony.overlap:
            sending = self._senders.submit(lambda: self._commit_as_team(commit, message, local_state)[0])
            self.pending[commit.worker] = PendingReply(sending)
            return self._replica.continue_without_reply(finished), False
        reply, is_refused = self._commit_as_team(commit, message, local_state)
        if is_refused:
            return self._replica.restart_after_refusal(reply, finished), False
        if reply is None:
            return self._replica.continue_without_reply(finished), False
        return self._replica.adopt_reply(reply, finished), False

    def _gather_local_state(self, commit: Delivery, finished: FinishedWindow) -> np.ndarray | None:
        """Let the team's leader write or hold a worker's state; return it if it travels with the commit."""
        if not (self.state_wire.payload_bytes and commit.has_state):
            return None
        local_state = self._team.gather(finished.kept)
        if not self._team.leads:
            return None
        worker = commit.worker
        buffer = self._write_local_state(local_state, worker, commit.sequence)
        if buffer is None or worker not in self._holding_workers or may_inherit_after(self._faults, commit):
            return buffer
        self._held_states.put(worker, commit.sequence, buffer)
        return None

    def _commit_as_team(self, commit: Delivery, message: Message, local_state: np.ndarray | None) -> tuple[Reply, bool]:
        """Let the team's leader send a commit; return in all its actors the reply, and whether it was refused."""
        reply = None
        is_refused = False
        if self._team.leads:
            reply, is_refused, self.progress[commit.worker] = self._send_commit(commit, message, local_state)
        is_refused = self._team.broadcast(REPLIES, is_refused)
        reply_shapes = self._shapes.params if is_refused else self._shapes.reply
        return self._team.scatter(REPLIES, reply, reply_shapes), is_refused

    def _send_commit(self, commit: Delivery, message: Message, local_state: np.ndarray | None) -> CommitOutcome:
        return self._find_connection(commit.worker).exchange(commit, message, local_state)

"""What a worker sends to one parameter server in an exchange, and what it waits for."""

from contextlib import suppress
from typing import NamedTuple

import numpy as np

from distopt.launchers.ray.control.client import Ended
from distopt.launchers.ray.modes.server.protocol import ParameterServerApi, Response, SlotId, Wires
from distopt.launchers.ray.protocol import SenderId
from distopt.launchers.ray.remote import Pending
from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.direct import Broken
from distopt.launchers.ray.transport.shared_memory import CENTER, DOWN, UP
from distopt.launchers.ray.transport.stream import SlotPart
from distopt.rules import Message, Params, Reply, Synchrony
from distopt.training.plan.progress import Progress
from distopt.training.plan.shapes import Shapes
from distopt.training.server.messages import Delivery


class CommitOutcome(NamedTuple):
    """What has become of a commit."""

    reply: Reply  # as views of a slot; the center if the commit was refused; None if it gets no reply
    is_refused: bool
    progress: Progress


class ServerConnection:
    """Its calls raise Ended once training has ended.

    Args:
        channel: to the server.
        shapes: of what this server receives and sends.
        synchrony: says which commits get a reply.
    """

    def __init__(self, channel: Channel, shapes: Shapes, synchrony: Synchrony) -> None:
        self._channel = channel
        self._server = ParameterServerApi(channel.link)
        self._wires = Wires(shapes)
        self._synchrony = synchrony
        self._free_queries: dict[int, Pending[bool]] = {}  # by worker, on other nodes than the server's

    def exchange(self, commit: Delivery, message: Message, local_state: np.ndarray | None) -> CommitOutcome:
        """Send a commit until its outcome is known; `local_state` is what `Channel.write` returned for that."""
        message_wire = self._wires.message.in_round(commit.sequence)
        payload = None
        try:
            payload = self._channel.write(UP, message_wire, message, commit.worker, commit.sequence)
            if self._channel.slots:
                self._channel.slots.busy[commit.worker] = 1
        except ValueError as error:
            commit = commit._replace(flaw=str(error))
        if self._channel.uses_slots(commit.worker):
            with suppress(Broken):
                return self._exchange_in_slots(commit)
        response = _require_training(self._server.exchange(commit, payload, local_state))
        return self._read_outcome(commit, response, response.payload)

    def _exchange_in_slots(self, commit: Delivery) -> CommitOutcome:
        is_answered = self._synchrony.answered(commit.sequence)
        reply_bytes = self._wires.reply.in_round(commit.sequence).buffer_bytes if is_answered else 0
        part = SlotPart(DOWN, commit.sequence, reply_bytes)
        server = ParameterServerApi(self._channel.route_call(commit.worker, then_read=part))
        response = _require_training(server.exchange(commit, None))
        if response.is_refused or not is_answered:
            return self._read_outcome(commit, response, response.payload)
        slot = response.reply_slot or SlotId(commit.worker, commit.sequence)
        buffer = self._channel.read(slot.worker, part._replace(sequence=slot.sequence))
        return self._read_outcome(commit, response, buffer)

    def _read_outcome(self, commit: Delivery, response: Response, buffer: np.ndarray | None) -> CommitOutcome:
        wire = self._wires.params if response.is_refused else self._wires.reply.in_round(commit.sequence)
        reply = None if buffer is None else wire.read(buffer)
        return CommitOutcome(reply, response.is_refused, response.progress)

    def pull(self, sender: SenderId, worker: int, sequence: int) -> Params:
        """Fetch the center before a commit."""
        if self._channel.uses_slots(worker):
            part = SlotPart(CENTER, sequence, self._wires.center.buffer_bytes)
            server = ParameterServerApi(self._channel.route_call(worker, then_read=part))
            with suppress(Broken):
                _require_training(server.pull(sender, worker, sequence, by_value=False))
                return self._wires.center.read(self._channel.read(worker, part))
        response = _require_training(self._server.pull(sender, worker, sequence, by_value=True))
        assert response.payload is not None, "a pull by value is answered by value"
        return self._wires.center.read(response.payload)

    def is_free(self, worker: int) -> bool:
        """Return whether no commit waits at the server; from another node, False until the server has said so."""
        if self._channel.slots:
            return not self._channel.slots.busy.any()
        query = self._free_queries.pop(worker, None) or self._server.is_free.submit()
        if query.poll():
            return query.get()
        self._free_queries[worker] = query
        return False


def _require_training(response: Response) -> Response:
    if response.must_stop:
        raise Ended
    return response

"""What a worker sends to one parameter server in an exchange, and what it waits for."""

from typing import NamedTuple

import numpy as np

from distopt.launchers.ray.control.client import Ended
from distopt.launchers.ray.modes.server.protocol import ParameterServerApi, Response, SlotId, Wires
from distopt.launchers.ray.protocol import SenderId
from distopt.launchers.ray.remote import Pending
from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.shared_memory import CENTER, DOWN, UP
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
        """Send a commit until its outcome is known."""
        message_wire = self._wires.message.in_round(commit.sequence)
        reply_wire = self._wires.reply.in_round(commit.sequence)
        payload = None
        try:
            payload = self._channel.write(UP, message_wire, message, commit.worker, commit.sequence)
            if self._channel.slots:
                self._channel.slots.busy[commit.worker] = 1
        except ValueError as error:
            commit = commit._replace(flaw=str(error))
        response = _require_training(self._server.exchange(commit, payload, local_state))
        if response.is_refused:
            return CommitOutcome(self._wires.params.read(_read_payload(response)), True, response.progress)
        if not self._synchrony.answered(commit.sequence):
            return CommitOutcome(None, False, response.progress)
        slot = response.reply_slot or SlotId(commit.worker, commit.sequence)
        buffer = self._channel.read(DOWN, slot.worker, slot.sequence, response.payload, reply_wire.buffer_bytes)
        if buffer is None:  # the stream has broken, and a retry changes nothing
            buffer = _read_payload(_require_training(self._server.exchange(commit, message_wire.pack(message))))
        return CommitOutcome(reply_wire.read(buffer), False, response.progress)

    def pull(self, sender: SenderId, worker: int, sequence: int) -> Params:
        """Fetch the center before a commit."""
        by_value = not self._channel.uses_slots(worker)
        response = _require_training(self._server.pull(sender, worker, sequence, by_value))
        buffer = self._channel.read(CENTER, worker, sequence, response.payload)
        if buffer is None:  # the stream has broken
            buffer = _read_payload(_require_training(self._server.pull(sender, worker, sequence, by_value=True)))
        return self._wires.center.read(buffer)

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


def _read_payload(response: Response) -> np.ndarray:
    assert response.payload is not None, "this response comes by value"
    return response.payload

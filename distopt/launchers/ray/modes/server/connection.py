"""What a worker sends to one parameter server in an exchange, and what it waits for."""

from collections import defaultdict
from functools import partial
from typing import NamedTuple

import numpy as np

from distopt.launchers.ray.control.client import Ended
from distopt.launchers.ray.modes.server.protocol import ParameterServerApi, Response, Wires
from distopt.launchers.ray.protocol import SenderId
from distopt.launchers.ray.remote import Pending
from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.shared_memory import CENTER, DOWN, UP
from distopt.rules import Message, Params, Reply
from distopt.training.plan.shapes import Shapes
from distopt.training.schedule.progress import Progress
from distopt.training.server.messages import Delivery


class CommitOutcome(NamedTuple):
    """What has become of a commit."""

    reply: Reply  # as views of a buffer; the center if the commit was refused; None if it gets no reply
    is_refused: bool
    progress: Progress


class ServerConnection:
    """Its calls raise Ended once training has ended.

    Args:
        channel: to the server.
        shapes: of what this server receives and sends.
    """

    def __init__(self, channel: Channel, shapes: Shapes) -> None:
        self._channel = channel
        self._server = ParameterServerApi(channel.link)
        self._wires = Wires(shapes)
        make_buffer = partial(np.zeros, self._wires.message.buffer_bytes, np.uint8)
        self._outgoing: dict[int, np.ndarray] = defaultdict(make_buffer)  # by worker, without slots
        self._free_queries: dict[int, Pending[bool]] = {}  # by worker, on other nodes than the server's

    def exchange(self, commit: Delivery, message: Message, local_state: np.ndarray | None) -> CommitOutcome:
        """Send a commit until its outcome is known, and with it a `local_state` that travels by value."""
        slots = self._channel.slots
        wire = self._wires.message.in_round(commit.sequence)
        buffer = slots.get(UP, commit.worker, commit.sequence) if slots else self._outgoing[commit.worker]
        try:
            wire.write(message, buffer)
        except ValueError as error:
            commit = commit._replace(flaw=str(error))
        if slots:
            slots.busy[commit.worker] = 1
        payload = None if slots else buffer[: wire.buffer_bytes]
        response = _require_training(self._server.exchange(commit, payload, local_state))
        reply = slots.get(DOWN, *response.reply_slot) if slots and response.reply_slot else response.payload
        wire = self._wires.params if response.is_refused else self._wires.reply.in_round(commit.sequence)
        return CommitOutcome(None if reply is None else wire.read(reply), response.is_refused, response.progress)

    def pull(self, sender: SenderId, worker: int, sequence: int) -> Params:
        """Fetch the center before a commit."""
        slots = self._channel.slots
        response = _require_training(self._server.pull(sender, worker, sequence, by_value=slots is None))
        center = slots.get(CENTER, worker, sequence) if slots else response.payload
        assert center is not None, "a pull by value is answered by value"
        return self._wires.center.read(center)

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

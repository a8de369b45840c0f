"""The calls between workers and a parameter server, and the layout of the arrays that go with them."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from distopt.launchers.ray.protocol import SenderId, ServerApi
from distopt.launchers.ray.remote import ActorApi, message_call, remote_call, state_call
from distopt.launchers.ray.transport.link import Actor
from distopt.launchers.ray.transport.shared_memory import Wire
from distopt.training.plan.shapes import Shapes
from distopt.training.schedule.progress import NO_PROGRESS, Progress
from distopt.training.server.messages import Delivery


class Wires:
    """The layouts of what one server receives and sends."""

    def __init__(self, shapes: Shapes) -> None:
        self.message = Wire(shapes.message)
        self.reply = Wire(shapes.reply)
        self.center = Wire(shapes.center)  # that is pulled before a commit
        self.params = Wire(shapes.params)

    def list_slot_sizes(self, local_state: Wire) -> list[int]:
        """Return the sizes of a worker's slots, by their kind."""
        return [wire.buffer_bytes for wire in (self.message, self.reply, self.center, local_state)]


class SlotId(NamedTuple):
    """The slot of a worker for one of its commits."""

    worker: int
    sequence: int


class Response(NamedTuple):
    """The answer to a pull or an exchange."""

    must_stop: bool
    payload: np.ndarray | None = None  # the center or the reply by value; None: it is in a slot
    is_refused: bool = False  # whether the commit was refused; `payload` is then the center to start over from
    reply_slot: SlotId | None = None  # which workers with the same reply may share
    progress: Progress = NO_PROGRESS  # of all workers at the commit


class ParameterServerApi(ServerApi):
    """A repeated call gets the same response."""

    @message_call
    def exchange(self, commit: Delivery, payload: np.ndarray | None, local_state: np.ndarray | None = None) -> Response:
        """Take a commit, wait until its worker may go on, and answer with the reply.

        Args:
            commit: describes the window, and lacks its message.
            payload: the message by value, which is answered by value; None: it is in the worker's slot.
            local_state: the worker's, by value; None: it is in its slot, or the worker holds it.
        """

    @message_call
    def pull(self, sender: SenderId, worker: int, sequence: int, by_value: bool) -> Response:
        """Answer a worker that fetches the center before its commit number `sequence`."""

    @remote_call
    def is_free(self) -> bool:
        """Return whether no commit waits for an answer."""

    @remote_call
    def add_state_holder(self, workers: Sequence[int], actor: Actor) -> None:
        """Note, before training, that an actor holds the states of its workers until a checkpoint needs them."""


class StateHolderApi(ActorApi):
    """What a server asks of a worker actor on another node."""

    @state_call
    def read_state(self, worker: int, sequence: int) -> np.ndarray | None:
        """Return a worker's state at a commit; None if this process did not make it."""

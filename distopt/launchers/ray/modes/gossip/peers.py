"""Where gossip messages are kept, and from which actor a neighbour gets them."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from distopt.launchers.ray.transport.link import Actor
from distopt.launchers.ray.transport.shared_memory import DOWN, UP, Slots, Wire
from distopt.rules.peering import Peering
from distopt.runs.checkpoints import wanted
from distopt.training.plan.shapes import Shapes
from distopt.training.server.ledger import PLACES


class WorkerHome(NamedTuple):
    """The actor that hosts a worker."""

    first_worker: int  # of that actor, which identifies it
    actor: Actor
    has_shared_memory: bool  # whether it can open the registry's slots


def keeps_messages_at_registry(config: Mapping[str, Any], peering: Peering) -> bool:
    """Return whether messages must outlive their sender, or be part of a checkpoint."""
    is_checkpointed = peering.lag > 0 and (wanted(config) or bool(config["resume"]))
    return peering.meetings or is_checkpointed or config["launcher"]["on_worker_loss"] != "fail"


def find_sources(
    homes: Mapping[int, WorkerHome], receiver: int, senders: Sequence[int], *, at_registry: bool
) -> dict[int, Actor | None]:
    """Return, by sender, the actors that a receiver must ask for messages; None stands for the registry."""
    own = homes[receiver]
    if at_registry:
        return {} if own.has_shared_memory else dict.fromkeys(senders)
    sources: dict[int, Actor | None] = {}
    for sender in senders:
        other = homes[sender]
        shares_memory = other.first_worker == own.first_worker or (other.has_shared_memory and own.has_shared_memory)
        if not shares_memory:
            sources[sender] = other.actor
    return sources


class MessageBuffers:
    """Each worker's buffers in shared memory: in rounds several for its messages, in meetings two for its value.

    Args:
        peering: who exchanges with whom.
        shapes: of what travels.
    """

    def __init__(self, peering: Peering, shapes: Shapes) -> None:
        self._has_meetings = peering.meetings
        self.wire = Wire(shapes.params if peering.meetings else shapes.message)
        self.count = PLACES + peering.lag  # of a worker's buffers in rounds

    def list_slot_sizes(self, local_state: Wire) -> list[int]:
        """Return the sizes of a worker's slots, by their kind."""
        unused = Wire(()).buffer_bytes
        if self._has_meetings:
            return [unused, self.wire.buffer_bytes, unused, local_state.buffer_bytes]
        return [self.count * self.wire.buffer_bytes, unused, unused, local_state.buffer_bytes]

    def get(self, slots: Slots, worker: int, buffer: int) -> np.ndarray:
        """Return one of a worker's buffers."""
        if self._has_meetings:
            return slots.get(DOWN, worker, buffer)
        size = self.wire.buffer_bytes
        return slots.get(UP, worker, 0)[buffer * size : (buffer + 1) * size]

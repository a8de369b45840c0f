"""A worker's half of gossip in rounds: it takes turns, and messages lie in the registry's slots."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.control.client import Client, ClientParts, Ended, make_state_wire
from distopt.launchers.ray.modes.gossip.peers import MessageBuffers
from distopt.launchers.ray.modes.gossip.protocol import Parcel, RegistryApi
from distopt.launchers.ray.modes.gossip.replicas import make_initial_replica, select_replica
from distopt.launchers.ray.transport.channel import Channel
from distopt.launchers.ray.transport.shared_memory import Wire, make_zeros
from distopt.rules import Evaluated, Message, Params, Reply, Rounds
from distopt.rules.peering import Peering
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import Shapes, shapes
from distopt.training.server.ledger import Turn, list_committers
from distopt.training.server.messages import Delivery
from distopt.training.worker import transfers
from distopt.training.worker.state import FinishedWindow, WorkerState
from distopt.trees import norms


class WindowStart(NamedTuple):
    """Where a worker was before a window."""

    replica: Params | Evaluated
    has_state: bool  # whether its whole state is kept
    state_payload: np.ndarray | None  # that state, if it goes to the registry by value


class MixingClient(Client):
    """In each round a worker mixes its message with those of its neighbours."""

    def __init__(self, parts: ClientParts) -> None:
        rules = parts.experiment.method.optimizer.peers
        assert isinstance(rules, Rounds)
        super().__init__(parts)
        self._peering = _read_peering(parts.experiment)
        self._channel = self._channels[0]
        self._registry = RegistryApi(self._channel.link)
        self._buffers = MessageBuffers(self._peering, self._shapes)
        self._measure_norm = compile_norm(rules.decode, self._shapes)
        self._select_replica = partial(select_replica, parts.experiment.method.optimizer)
        replica = make_initial_replica(parts.experiment.method.optimizer, self._shapes.params)
        self._replica_wire = Wire(replica)
        self._mix = make_mixer(rules, self._shapes)
        message = make_zeros(self._shapes.message)
        for count in list_message_counts(self._peering, parts.experiment.budget.windows, self._workers):
            own = jax.tree.map(jnp.copy, message)
            jax.block_until_ready(self._mix(own, [message] * (count - 1), np.zeros(count, np.float32)))
        transfers.warm_up(replica)

    @classmethod
    def _open_channels(cls, parts: ClientParts) -> dict[int, Channel]:
        buffers = MessageBuffers(_read_peering(parts.experiment), shapes(parts.experiment))
        slot_sizes = buffers.list_slot_sizes(make_state_wire(parts.experiment))
        return {0: parts.open_channel(0, parts.setup.workers, slot_sizes)}

    def _describe_message(self, commit: Delivery, message: Message) -> Delivery:
        """Return a commit with the norm and the size of its message."""
        columns = {**commit.columns, "commit_norm": float(self._measure_norm(message))}
        return commit._replace(columns=columns, bytes_up=self._buffers.wire.payload_bytes)

    def _read_buffer(self, worker: int, buffer: int) -> Message:
        """Return the contents of a worker's buffer; the registry reads it for a process without shared memory."""
        slots = self._channel.slots
        payload = self._buffers.get(slots, worker, buffer) if slots else self._registry.read_message(worker, buffer)
        return self._buffers.wire.read(payload)

    def _adopt_mix(self, finished: FinishedWindow, others: list[Message], turn: Turn) -> WorkerState:
        """Return a worker's state after its turn. The buffers of the messages may then be reused."""
        others = [transfers.upload_small(message) for message in others]
        reply = self._mix(_copy_needed_leaves(finished), others, np.array(turn.weights, np.float32))
        return jax.block_until_ready(self._replica.adopt_reply(reply, finished))


class RoundClient(MixingClient):
    """The registry tells a worker when the messages of its neighbours are there."""

    def __init__(self, parts: ClientParts) -> None:
        super().__init__(parts)
        self._window_starts: dict[int, WindowStart] = {}  # by worker

    def begin_window(self, worker: int, sequence: int, state: WorkerState) -> None:
        """Give the registry a worker's whole state, for whoever replaces the worker."""
        has_state = self._keeps_states or (self._has_state_slots and self._channel.slots is not None)
        payload = self._write_local_state(state, worker, sequence) if has_state else None
        self._window_starts[worker] = WindowStart(self._select_replica(state), has_state, payload)

    def exchange(self, commit: Delivery, finished: FinishedWindow) -> tuple[WorkerState, bool]:
        """Publish the worker's message, wait for its turn, and mix it with those of the neighbours."""
        worker = commit.worker
        window_start = self._window_starts.pop(worker)
        commit = self._describe_message(commit, finished.message)._replace(has_state=window_start.has_state)
        self._write_message(worker, commit.sequence, finished.message)
        permit = self._registry.request_turn(commit, window_start.state_payload)
        if permit.turn is None:
            self._send_replica(worker, commit.sequence - 1, window_start.replica)
            raise Ended
        buffer = (commit.sequence - self._peering.lag) % self._buffers.count
        others = [self._read_buffer(neighbour, buffer) for neighbour in permit.turn.workers[1:]]
        state = self._adopt_mix(finished, others, permit.turn)
        if permit.is_evaluated:
            self.finish(worker, commit.sequence, state)
        return state, permit.must_stop

    def _write_message(self, worker: int, sequence: int, message: Message) -> None:
        """Write a message into its buffer; the registry does it for a process without shared memory."""
        wire = self._buffers.wire
        buffer = sequence % self._buffers.count
        if slots := self._channel.slots:
            wire.write(message, self._buffers.get(slots, worker, buffer))
        else:
            self._registry.write_messages(self._sender, worker, sequence, [Parcel(worker, buffer, wire.pack(message))])

    def finish(self, worker: int, sequence: int, state: WorkerState) -> None:
        """Send a worker's replica after a round that is evaluated, or after its last one."""
        self._send_replica(worker, sequence, self._select_replica(state))

    def _send_replica(self, worker: int, sequence: int, replica: Params | Evaluated) -> None:
        self._registry.store_replica(worker, sequence, self._replica_wire.pack(replica))


def make_mixer(rules: Rounds, shapes: Shapes) -> Callable[[Message, list[Message], np.ndarray], Reply]:
    """Return the program of `Rounds.mix` for a worker's own message, which it may consume, and a list of others."""

    def mix(own: Message, others: list[Message], weights: jax.Array) -> Reply:
        return rules.mix(jax.tree.map(lambda *leaves: jnp.stack(leaves), own, *others), weights)

    def list_types(tree: Message) -> list[tuple[tuple[int, ...], np.dtype]]:
        return [(leaf.shape, leaf.dtype) for leaf in jax.tree.leaves(tree)]

    # A reply in the place of the own message spares the pages of new memory, which cost more than the sum.
    reply_fits = list_types(shapes.message) == list_types(shapes.reply)
    return jax.jit(mix, donate_argnums=0 if reply_fits else ())


def _copy_needed_leaves(finished: FinishedWindow) -> Message:
    """Return a message that may be consumed: leaves that the window still needs, such as its start, are copies."""
    needed = {id(leaf) for leaf in jax.tree.leaves(finished.window)}
    return jax.tree.map(lambda leaf: jnp.copy(leaf) if id(leaf) in needed else leaf, finished.message)


def list_message_counts(peering: Peering, ends: Sequence[int], hosted: Sequence[int]) -> set[int]:
    """Return how many messages some workers may mix in a round, their own included, given everybody's last round."""
    undelayed = peering._replace(lag=0)
    topology = peering.topology
    rounds = [(undelayed._replace(whole=None), number) for number in range(1, 1 + (topology.period or 0))]
    if peering.whole:
        rounds.append((undelayed, peering.whole))
    counts = {1} if topology.period else set(range(1, topology.width + 1))
    for end in set(ends):
        committers = list_committers(end, ends)
        for graphs, number in rounds:
            _, received = graphs.messages(graphs.heard(number, committers))
            counts.update((1 + received[np.isin(committers, hosted)]).tolist())
    return counts


def compile_norm(decode: Callable[[Message, Params], Params] | None, shapes: Shapes) -> Callable[[Message], jax.Array]:
    """Return the compiled program that decodes a message and measures its norm."""
    like = make_zeros(shapes.params)

    @jax.jit
    def measure_norm(message: Message) -> jax.Array:
        decoded = decode(message, like) if decode else message
        return norms(jax.tree.map(lambda leaf: jnp.asarray(leaf)[None], decoded))[0]

    measure_norm(make_zeros(shapes.message))
    return measure_norm


def _read_peering(experiment: Experiment) -> Peering:
    assert experiment.method.peering, "else there is a server"
    return experiment.method.peering

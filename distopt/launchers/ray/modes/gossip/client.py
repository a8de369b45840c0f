"""A worker's half of exchanges with neighbours: messages in shared memory, or from actor to actor between nodes."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.errors import DistoptError
from distopt.launchers.ray.control.client import Client, ClientParts, Ended, make_state_wire
from distopt.launchers.ray.modes.gossip.peers import MessageBuffers, keeps_messages_at_registry
from distopt.launchers.ray.modes.gossip.protocol import MessageApi, Parcel, PeerApi, RegistryApi
from distopt.launchers.ray.protocol import WorkerSetup
from distopt.launchers.ray.remote import serves
from distopt.launchers.ray.transport.channel import Channel, Endpoint
from distopt.launchers.ray.transport.link import Actor, Link
from distopt.launchers.ray.transport.shared_memory import Wire, make_zeros
from distopt.rules import Meetings, Message, Params, Reply, Rounds
from distopt.rules.peering import Peering
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import Shapes, shapes
from distopt.training.server.messages import Delivery
from distopt.training.worker.state import FinishedWindow, WorkerState
from distopt.trees import norms


class GossipClient(Client):
    """What rounds and meetings have in common: the registry, and the buffers of messages."""

    def __init__(self, parts: ClientParts, decode: Callable[[Message, Params], Params] | None = None) -> None:
        super().__init__(parts)
        self._peering = _read_peering(parts.experiment)
        self._channel = self._channels[0]
        self._registry = RegistryApi(self._channel.link)
        self._buffers = MessageBuffers(self._peering, self._shapes)
        self._uses_registry_buffers = keeps_messages_at_registry(parts.experiment.config, self._peering)
        self._private_buffers: dict[tuple[int, int], np.ndarray] = {}  # by worker and buffer, without shared memory
        self._peers: list[PeerApi] = []
        self._measure_norm = _compile_norm(decode, self._shapes)

    @classmethod
    def prepare_process(cls, setup: WorkerSetup) -> Callable[[ClientParts], Client]:
        """Return a constructor of the client that suits the optimizer."""
        return lambda parts: (MeetingClient if _read_peering(parts.experiment).meetings else RoundClient)(parts)

    @classmethod
    def _open_channels(cls, parts: ClientParts) -> dict[int, Channel]:
        buffers = MessageBuffers(_read_peering(parts.experiment), shapes(parts.experiment))
        slot_sizes = buffers.list_slot_sizes(make_state_wire(parts.experiment))
        return {0: parts.open_channel(0, parts.setup.workers, slot_sizes)}

    def attach(self, endpoints: Sequence[Endpoint]) -> None:
        """Open the shared memory if possible, and tell the registry where the hosted workers' messages are."""
        import ray

        super().attach(endpoints)
        own_actor = ray.get_runtime_context().current_actor
        self._registry.register_workers(self._workers, own_actor, self._channel.slots is not None)

    @serves(PeerApi.connect_peers)
    async def connect_peers(self, peers: Sequence[Actor]) -> None:
        """Ping the actors from which messages may be fetched. Ray stays connected as long as their handles live."""
        if not self._uses_registry_buffers:
            self._peers = [PeerApi(Link(peer)) for peer in peers]
            await asyncio.gather(*(peer.ping.call_async() for peer in self._peers))

    @serves(MessageApi.read_message)
    def read_message(self, worker: int, buffer: int) -> np.ndarray:
        """Return a copy of a hosted worker's buffer, for a neighbour on another node."""
        return np.array(self._get_buffer(worker, buffer))

    def _get_buffer(self, worker: int, buffer: int) -> np.ndarray:
        slots = self._channel.slots
        return self._buffers.get(slots, worker, buffer) if slots else self._private_buffers[worker, buffer]

    def _describe_message(self, commit: Delivery, message: Message) -> Delivery:
        """Return a commit with the norm and the size of its message."""
        columns = {**commit.columns, "commit_norm": float(self._measure_norm(message))}
        return commit._replace(columns=columns, bytes_up=self._buffers.wire.payload_bytes)

    def _write_buffers(self, commit: Delivery, contents: Mapping[tuple[int, int], Message]) -> None:
        """Write messages or values by worker and buffer; the registry does it for a process without shared memory."""
        wire = self._buffers.wire
        if slots := self._channel.slots:
            for (worker, buffer), tree in contents.items():
                wire.write(tree, self._buffers.get(slots, worker, buffer))
        elif self._uses_registry_buffers:
            parcels = [Parcel(worker, buffer, wire.pack(tree)) for (worker, buffer), tree in contents.items()]
            self._registry.write_messages(self._sender, commit.worker, commit.sequence, parcels)
        else:
            self._private_buffers |= {key: wire.pack(tree) for key, tree in contents.items()}

    def _read_buffer(self, worker: int, buffer: int, sources: Mapping[int, Actor | None]) -> Message:
        """Return the contents of a worker's buffer; see `Permit.sources`. Raises DistoptError if they are lost."""
        from ray.exceptions import ActorDiedError

        if worker not in sources:
            return self._buffers.wire.read(self._get_buffer(worker, buffer))
        holder = MessageApi(Link(sources[worker] or self._registry.link.actor))
        try:
            return self._buffers.wire.read(holder.read_message(worker, buffer))
        except ActorDiedError:
            raise DistoptError(f"the messages of worker {worker} are gone with its process") from None


class WindowStart(NamedTuple):
    """Where a worker was before a window."""

    params: Params
    state_payload: np.ndarray | None  # its whole state, if that goes to the registry by value


class RoundClient(GossipClient):
    """In each round a worker mixes its message with those of its neighbours."""

    def __init__(self, parts: ClientParts) -> None:
        rules = parts.experiment.method.optimizer.peers
        assert isinstance(rules, Rounds)
        super().__init__(parts, rules.decode)
        self._window_starts: dict[int, WindowStart] = {}  # by worker
        self._params_wire = Wire(self._shapes.params)
        self._mix = make_mixer(rules, self._shapes)
        message = make_zeros(self._shapes.message)
        for count in _list_message_counts(self._peering):
            own = jax.tree.map(jnp.copy, message)
            jax.block_until_ready(self._mix(own, [message] * (count - 1), np.zeros(count, np.float32)))

    def begin_window(self, worker: int, sequence: int, state: WorkerState) -> None:
        """Give the registry a worker's whole state, for whoever replaces the worker."""
        payload = self._write_local_state(state, worker, sequence)
        self._window_starts[worker] = WindowStart(state.params, payload)

    def exchange(self, commit: Delivery, finished: FinishedWindow) -> tuple[WorkerState, bool]:
        """Publish the worker's message, wait for its turn, and mix it with those of the neighbours."""
        worker = commit.worker
        window_start = self._window_starts.pop(worker)
        commit = self._describe_message(commit, finished.message)
        self._write_buffers(commit, {(worker, commit.sequence % self._buffers.count): finished.message})
        permit = self._registry.request_turn(commit, window_start.state_payload)
        if permit.turn is None:
            self.finish(worker, commit.sequence - 1, window_start.params)
            raise Ended
        buffer = (commit.sequence - self._peering.lag) % self._buffers.count
        others = [self._read_buffer(neighbour, buffer, permit.sources) for neighbour in permit.turn.workers[1:]]
        reply = self._mix(_copy_needed_leaves(finished), others, np.array(permit.turn.weights, np.float32))
        state = jax.block_until_ready(self._replica.adopt_reply(reply, finished))  # the buffers may then be reused
        if permit.is_evaluated:
            self.finish(worker, commit.sequence, state.params)
        return state, permit.must_stop

    def finish(self, worker: int, sequence: int, params: Params) -> None:
        """Send a worker's parameters after a round that is evaluated, or after its last one."""
        self._registry.store_replica(worker, sequence, self._params_wire.pack(params))


class MeetingClient(GossipClient):
    """After each window a worker averages its value with that of one neighbour."""

    def __init__(self, parts: ClientParts) -> None:
        super().__init__(parts)
        rules = parts.experiment.method.optimizer.peers
        assert isinstance(rules, Meetings)
        self._meet = jax.jit(rules.meet)
        value = make_zeros(self._shapes.params)
        jax.block_until_ready(self._meet(value, value, make_zeros(self._shapes.message), np.float32(0)))

    def exchange(self, commit: Delivery, finished: FinishedWindow) -> tuple[WorkerState, bool]:
        """Wait for a meeting, read both values, and write both anew into their other buffers."""
        commit = self._describe_message(commit, finished.message)
        local_state = self._write_local_state(finished.kept, commit.worker, commit.sequence)
        turn = self._registry.request_turn(commit, local_state).turn
        if turn is None:
            raise Ended
        buffers = list(zip(turn.workers, turn.places, strict=True))
        sources: dict[int, Actor | None] = {} if self._channel.slots else dict.fromkeys(turn.workers)
        values = [self._read_buffer(worker, buffer, sources) for worker, buffer in buffers]
        new_values = self._meet(values[0], values[-1], finished.message, np.float32(turn.weights[-1]))
        jax.block_until_ready(new_values)
        other_buffers = [(worker, 1 - buffer) for worker, buffer in buffers]
        self._write_buffers(commit, dict(zip(other_buffers, new_values, strict=False)))  # a worker may be alone
        permit = self._registry.end_meeting(self._sender, commit.worker, commit.sequence)
        return jax.block_until_ready(self._replica.adopt_reply(new_values[0], finished)), permit.must_stop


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


def _list_message_counts(peering: Peering) -> set[int]:
    """Return how many messages a worker may mix in a round while all workers are there, its own included."""
    undelayed = peering._replace(lag=0)
    everybody = range(peering.topology.workers)
    rounds = list(range(1, 1 + (peering.topology.period or 1)))
    if peering.whole:
        rounds.append(peering.whole)
    counts = {1}
    for number in rounds:
        _, received = undelayed.messages(undelayed.heard(number, everybody))
        counts.update(1 + int(count) for count in received)
    return counts


def _compile_norm(decode: Callable[[Message, Params], Params] | None, shapes: Shapes) -> Callable[[Message], jax.Array]:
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

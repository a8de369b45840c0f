"""A worker's half of exchanges with neighbours: messages in shared memory, or from actor to actor between nodes."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import numpy as np

from distopt.errors import DistoptError
from distopt.launchers.ray.control.client import Client, Ended
from distopt.launchers.ray.control.membership import Start
from distopt.launchers.ray.modes.gossip.peers import Places, outlives
from distopt.launchers.ray.transport.channel import Endpoint
from distopt.launchers.ray.transport.link import Link, ping_all
from distopt.launchers.ray.transport.shared_memory import KEPT
from distopt.rules import Params, Reply, Rounds
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.shapes import Shapes
from distopt.training.server.ledger import Turn
from distopt.training.server.messages import Delivery
from distopt.training.worker.state import FinishedWindow, WorkerState
from distopt.trees import norms


class Opened(NamedTuple):
    """Where a worker was before a window."""

    params: Params
    kept: np.ndarray | None  # all of it, for the registry, if that goes by value


class GossipClient(Client):
    """Workers mix their messages with those of their neighbours, or meet one of them; a registry gives them turns."""

    def __init__(self, experiment: Experiment, *others: Any) -> None:
        super().__init__(experiment, *others)
        rules, layout = experiment.method.optimizer.peers, self._layout
        assert rules, "else there is a server"
        assert experiment.method.peering
        self._peering, self._places = experiment.method.peering, Places(experiment.method.peering, layout)
        self._outlives = outlives(experiment.config, self._peering)
        self._mail: dict[tuple[int, int], np.ndarray] = {}  # by worker and place, what need not outlive this process
        self._reply = _mixing(rules, layout) if isinstance(rules, Rounds) else jax.jit(rules.meet)
        decode = rules.decode if isinstance(rules, Rounds) else None
        like = _zeros(layout.params)

        def norm(message: Any) -> jax.Array:
            whole = decode(message, like) if decode else message
            return norms(jax.tree.map(lambda m: jnp.asarray(m)[None], whole))[0]

        self._norm = jax.jit(norm)

    def _sizes(self, server: int) -> list[int]:
        return self._places.sizes(self.kept)

    def connect(self, servers: Sequence[Any], incarnation: int, epoch: int) -> None:
        """Connect to the registry, and compile what makes the replies."""
        super().connect(servers, incarnation, epoch)
        self._channel, self._link = self._channels[0], self._channels[0].link
        message, value = _zeros(self._layout.message), _zeros(self._layout.params)
        self._norm(message)
        if self._peering.meetings:
            jax.block_until_ready(self._reply(value, value, message, np.float32(0)))
            return
        for number in self._counts():
            own = jax.tree.map(jnp.copy, message)
            jax.block_until_ready(self._reply(own, [message] * (number - 1), np.zeros(number, np.float32)))

    def _counts(self) -> set[int]:
        """Return how many messages workers hear in a round while all are there."""
        prompt, everybody = self._peering._replace(lag=0), range(self._peering.topology.workers)
        rounds = [*range(1, 1 + (self._peering.topology.period or 1)), *filter(None, [self._peering.whole])]
        received = [prompt.messages(prompt.heard(number, everybody))[1] for number in rounds]
        return {1} | {1 + int(count) for counts in received for count in counts}

    def attach(self, endpoints: Sequence[Endpoint]) -> None:
        """Open the shared memory if possible, and tell the registry where the messages of the hosted workers lie."""
        import ray

        super().attach(endpoints)
        actor = ray.get_runtime_context().current_actor
        self._link("backend.enrol", self._workers, actor, self._channel.slots is not None)

    async def meet(self, actors: Sequence[Any]) -> None:
        """Connect to the actors from which messages may be fetched."""
        if not self._outlives:
            self._peers = actors  # Ray may disconnect from an actor to which no handle is left
            await ping_all(actors)

    def go_on(self, worker: int, sequence: int) -> Start | None:
        """Ask the registry where a worker continues."""
        return self._link("backend.go_on", worker, sequence, *self._sender)

    def open(self, worker: int, sequence: int, position: WorkerState) -> Opened:
        """Note where a worker is before a window; in rounds all of it is handed on, for whoever replaces the worker."""
        kept = None if self._peering.meetings else self._channel.lay(KEPT, self.kept, position, worker, sequence)
        return Opened(position.params, kept)

    def exchange(self, head: Delivery, finished: FinishedWindow, opened: Opened) -> tuple[WorkerState, bool]:
        """Exchange with neighbours; return the position after it, and whether the worker stops."""
        worker, sequence, kept = head.worker, head.sequence, opened.kept
        columns = {**head.columns, "commit_norm": float(self._norm(finished.message))}
        head = head._replace(columns=columns, bytes_up=self._places.wire.payload_bytes)
        if self._peering.meetings:
            kept = self._channel.lay(KEPT, self.kept, finished.kept, worker, sequence)
        else:
            self._lay(head, [(worker, sequence % self._places.count, finished.message)])
        ack = self._link("backend.exchange", head, kept)
        if ack.turn is None:
            self.finish(worker, sequence - 1, opened.params)
            raise Ended
        if self._peering.meetings:
            reply = self._meet(head, ack.turn, finished)
            ack = self._link("backend.met", worker, sequence, *self._sender)
        else:
            reply = self._hear(ack.turn, ack.where, finished)
        position = self._replica.adopt_reply(reply, finished)
        jax.block_until_ready(position)  # what it was made of may then be overwritten
        if ack.evaluated:
            self.finish(worker, sequence, position.params)
        return position, ack.stop

    def finish(self, worker: int, sequence: int, params: Params) -> None:
        """Hand in a worker's parameters after a round that is evaluated, or after its last one."""
        if not self._peering.meetings:
            self._link("backend.hand_in", worker, sequence, self._params.pack(params))

    def _hear(self, turn: Turn, where: Mapping[int, Any], finished: FinishedWindow) -> Reply:
        """Return the reply that a round's messages make; it may take the place of the worker's own."""
        place = (turn.sequence - self._peering.lag) % self._places.count
        actors = {k: self._link.server if actor is None else actor for k, actor in where.items()}
        others = [self._read(k, place, actors) for k in turn.workers[1:]]
        needed = {id(leaf) for leaf in jax.tree.leaves(finished.window)}  # such as the start, if that is what was sent
        own = jax.tree.map(lambda leaf: jnp.copy(leaf) if id(leaf) in needed else leaf, finished.message)
        return self._reply(own, others, np.array(turn.weights, np.float32))

    def _meet(self, head: Delivery, turn: Turn, finished: FinishedWindow) -> Reply:
        """Carry out a meeting: read both values, and write both anew; return the worker's own."""
        pairs = list(zip(turn.workers, turn.places, strict=True))
        actors = {} if self._channel.slots else dict.fromkeys(turn.workers, self._link.server)
        values = [self._read(worker, place, actors) for worker, place in pairs]
        changed = self._reply(values[0], values[-1], finished.message, np.float32(turn.weights[-1]))
        jax.block_until_ready(changed)
        self._lay(head, [(worker, 1 - place, value) for (worker, place), value in zip(pairs, changed, strict=False)])
        return changed[0]

    def _lay(self, head: Delivery, made: Sequence[tuple[int, int, Any]]) -> None:
        """Lay messages, or values, in workers' places; the registry does it for a process that cannot open them."""
        wire, slots = self._places.wire, self._channel.slots
        if slots:
            for worker, place, tree in made:
                wire.write(tree, self._places.get(slots, worker, place))
            return
        packed = [(worker, place, wire.pack(tree)) for worker, place, tree in made]
        if self._outlives:
            self._link("backend.put", head.worker, head.sequence, *self._sender, packed)
        else:
            self._mail |= {(worker, place): payload for worker, place, payload in packed}

    def _read(self, worker: int, place: int, actors: Mapping[int, Any]) -> Any:
        """Return what lies in a worker's place, here or with one of the actors.

        Raises:
            DistoptError: the process that had it is gone.
        """
        from ray.exceptions import ActorDiedError

        if actor := actors.get(worker):
            owner = "backend" if actor is self._link.server else "client"
            try:
                return self._places.wire.read(Link(actor)(f"{owner}.message", worker, place))
            except ActorDiedError:
                raise DistoptError(f"the messages of worker {worker} are gone with its process") from None
        return self._places.wire.read(self._lies(worker, place))

    def _lies(self, worker: int, place: int) -> np.ndarray:
        slots = self._channel.slots
        return self._places.get(slots, worker, place) if slots else self._mail[worker, place]

    def message(self, worker: int, place: int) -> np.ndarray:
        """Return what lies in a place of a hosted worker, for a neighbour on another node."""
        return np.array(self._lies(worker, place))


def _zeros(tree: Any) -> Any:
    return jax.tree.map(lambda leaf: jnp.zeros(leaf.shape, leaf.dtype), tree)


def _mixing(rules: Rounds, layout: Shapes) -> Callable[..., Reply]:
    """Return the program of `Rounds.mix` for a worker's own message and a list of others."""

    def mix(own: Any, others: list[Any], weights: jax.Array) -> Reply:
        return rules.mix(jax.tree.map(lambda *leaves: jnp.stack(leaves), own, *others), weights)

    # A reply in the place of the own message spares the pages of new memory, which cost more than the sum.
    like = [[(leaf.shape, leaf.dtype) for leaf in jax.tree.leaves(tree)] for tree in (layout.message, layout.reply)]
    return jax.jit(mix, donate_argnums=0 if like[0] == like[1] else ())

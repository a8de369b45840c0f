"""A worker's half of exchanges without a server: all workers add up their commits, and each makes the update itself.

JAX adds up in a ring, whose order is the same each time: every worker gets the same bits, and every repetition of a run
too. A worker that has used up its budget stays, and adds nothing.
"""

import math
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.cluster.collectives import ring
from distopt.cluster.links import Link as Line
from distopt.launchers.ray.control.client import Client, Ended
from distopt.launchers.ray.modes.allreduce.backend import Due, Made
from distopt.launchers.ray.transport.collective import AXIS, Group, place
from distopt.rules import Commits, DistributedOptimizer, Message, Params, Reply, State
from distopt.training.batches import Itinerary
from distopt.training.messages import Delivery
from distopt.training.update import fold
from distopt.training.worker import Flight, Position
from distopt.trees import tree_bytes

LATER = 10  # times `launcher.timeout` until JAX ends processes because one is silent: the driver notices before


class AllReduceClient(Client):
    """The one worker of a process sums commits with the others; the coordinator says which make an update."""

    @staticmethod
    def rendezvous(server: Any, config: Mapping[str, Any], workers: Sequence[int]) -> Group:
        """Meet the processes of the other workers."""
        import ray

        (worker,), seconds = workers, math.ceil(config["launcher"]["timeout"])
        address = place(ray.util.get_node_ip_address()) if worker == 0 else None
        jax.config.update("jax_enable_preemption_service", False)  # it would keep the process when it is told to end
        address, size = ray.get(server.call.remote("backend.rendezvous", address))
        return Group(address, worker, size, timeout=seconds, silence=LATER * seconds)

    def _begin(self) -> None:
        """Take the initial center."""
        params, self._made = self._replica.params, Made(0, {})
        state = jax.tree.map(jnp.array, self._rules.server.init(params, self._experiment.workers))  # gets donated
        self._center, self._state = jax.device_put((params, state), jax.local_devices()[0])  # as all sums are

    def connect(self, servers: Sequence[Any], incarnation: int, epoch: int) -> None:
        """Connect to the coordinator, and compile what updates need."""
        super().connect(servers, incarnation, epoch)
        (self._worker,), self._rules, self._link = self._workers, self._experiment.optimizer, self._channels[0].link
        self._sent = ring(self._group.size, tree_bytes(self._layout.message), Line()).bytes[0]
        self._add_up = self._group.program(total)
        self._own = jax.jit(partial(_own, self._rules))
        self._update = jax.jit(partial(_update, self._rules), donate_argnums=1)
        self._begin()
        flight = self._replica.fly(self._replica.begin(), Itinerary(self._experiment, self._worker).next())
        jax.block_until_ready(self._own(self._center, self._state, flight.message))
        everyone = tuple(range(self._experiment.workers))
        reply = self._make(Due(0, everyone, tuple(1 for _ in everyone)), flight.message)
        jax.block_until_ready(self._replica.land(reply, flight))
        self._begin()

    def exchange(self, head: Delivery, flight: Flight, opened: Any) -> tuple[Position, bool]:
        """Tell the coordinator of a commit; once all have one, make the update with them."""
        norm, columns = jax.device_get(self._own(self._center, self._state, flight.message))
        told = {**head.columns, **{name: value[0] for name, value in columns.items()}}
        head = head._replace(message=float(norm), columns=told, bytes_up=self._sent, bytes_down=self._sent)
        ack = self._link("backend.exchange", head, self._made)
        if ack.due is None:
            self.finish(head.worker, head.sequence, self._center)
            raise Ended
        return self._replica.land(self._make(ack.due, flight.message), flight), ack.stop

    def finish(self, worker: int, sequence: int, params: Params) -> None:
        """Take part in the updates of those that are not done yet, then hand in the last center if nobody has."""
        nothing = jax.tree.map(lambda m: jnp.zeros(m.shape, m.dtype), self._layout.message)
        while (due := self._link("backend.attend", worker, self._made, *self._sender).due) is not None:
            self._make(due, nothing)
        if self._link("backend.lacks", self._made.update):
            self._hand_in()

    def _make(self, due: Due, message: Message) -> Reply:
        """Make an update together with the others; return the reply.

        Raises:
            Ended: somebody left meanwhile.
        """
        counts = np.float32(self._worker in due.workers)
        try:
            summed = jax.block_until_ready(self._add_up((message, counts)))
        except jax.errors.JaxRuntimeError as error:
            self._link("backend.break_off", due.update, str(error).splitlines()[0])
            self.finish(self._worker, 0, self._center)
            raise Ended from None
        who, steps = np.array(due.workers, np.int32), np.array(due.steps, np.int32)
        self._center, self._state, reply, metrics = self._update(self._center, self._state, summed, who, steps)
        jax.block_until_ready(self._center)  # the exchange takes until then, as with a server
        self._made = Made(due.update, {name: float(value) for name, value in metrics.items()})
        if self._worker == 0 and due.evaluated:
            self._hand_in()
        return reply

    def _hand_in(self) -> None:
        """Hand in what is evaluated and kept of the last update."""
        evaluated = self._rules.evaluated(self._center, self._state)
        self._link("backend.hand_in", self._made.update, jax.tree.map(np.asarray, evaluated))


def total(told: tuple[Message, jax.Array]) -> Message:
    """Return the sum of the messages of all processes, each of which enters it with its own.

    Args:
        told: the message, and whether it counts, 1 or 0. Only floats are added up: other leaves, such as counts or the
            number of a part, are small, and come from every process, along a new leading axis.
    """
    message, counts = told

    def add(leaf: jax.Array) -> jax.Array:
        if not jnp.issubdtype(leaf.dtype, jnp.floating):
            return jax.lax.all_gather(leaf, AXIS)
        return jax.lax.psum(jnp.where(counts > 0, leaf, jnp.zeros_like(leaf)), AXIS)

    return jax.tree.map(add, message)


def _own(rules: DistributedOptimizer, center: Params, state: State, message: Message) -> tuple[jax.Array, Any]:
    """Return the norm of a worker's own commit, and the rule's metrics of single commits; pure."""
    commits = jax.tree.map(lambda leaf: jnp.asarray(leaf)[None], message)
    zero, one = jnp.zeros(1, jnp.int32), jnp.ones(1, jnp.int32)
    folded = fold(rules, center, state, Commits(zero, zero, commits, None, one))
    return folded.norm[0], {name: value for name, value in folded.update.metrics.items() if value.ndim}


def _update(
    rules: DistributedOptimizer, center: Params, state: State, summed: Message, who: jax.Array, steps: jax.Array
) -> tuple[Params, State, Reply, dict[str, jax.Array]]:
    """Return center, state, reply and metrics after an update by commits of which only the sum is known; pure.

    The rule needs no more than their mean, so the first commit may be all of the sum, and the others nothing.
    """
    q = len(who)

    def stack(leaf: jax.Array) -> jax.Array:
        if not jnp.issubdtype(leaf.dtype, jnp.floating):
            return leaf[who]
        return jnp.pad(leaf[None], ((0, q - 1), *[(0, 0)] * leaf.ndim))

    commits = Commits(who, jnp.zeros(q, jnp.int32), jax.tree.map(stack, summed), None, steps)
    update = fold(rules, center, state, commits).update
    reply = update.center if update.replies is None else jax.tree.map(lambda leaf: leaf[0], update.replies)
    return update.center, update.state, reply, {name: m for name, m in update.metrics.items() if not m.ndim}

"""Exchanges of a fragment of the parameters at a time, for any rule that treats each weight by itself.

The parameters are cut into P fragments. A worker's commit number i holds fragment p = i mod P alone, and so does the
reply; a window is λ steps as ever. With Γ the rule's commit over all steps since the worker last received p,

    send Γᵏ_p,   θ̃_p ← the rule's update of θ̃_p,   θᵏ_p ← α θᵏ_p + (1 − α) θ̃_p

The base of the next Γᵏ_p is θ̃_p, not the blend. The server keeps a state of the rule for each fragment. P = 1 and
α = 0 are the plain rule. In P windows as much is sent as by the plain rule in one.

Where updates wait for K of n workers, all exchange the same fragment at a time: the one after that which they received
last. A commit that comes after the update of its fragment is dropped. Its worker receives the next fragment together
with the others, and sends what it has learnt of the missed one when its turn comes again.

With an overlap of V steps a worker goes on while its commit and the reply travel, and adopts the reply after V steps of
its next window. What it learns in these stays only as far as it is blended.

Source: A. Douillard et al., "Streaming DiLoCo with Overlapping Communication", 2025 (arXiv:2501.18512), section 2, for
DiLoCo.
Differences: fragments have equal sizes, and borders of layers do not matter; `strided` deals the arrays of the model
out to them, as the paper does with layers. The arrays are those of `Layout.split_layers`, in the order of the forward
pass.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp

from distopt.optimizers.compression.rules import Compressor
from distopt.rules import (
    ALL,
    Commits,
    DistributedOptimizer,
    Message,
    Params,
    Reply,
    ServerRule,
    State,
    Update,
    Window,
    WorkerRule,
)
from distopt.rules.layout import NO_LAYOUT, Layout
from distopt.settings import one_of, require, require_number, require_whole

PATTERNS = ("sequential", "strided")
Encoder = tuple[Compressor, float]  # a method of compression, and the share of error feedback


class Fragment(NamedTuple):
    """What travels: the numbers of one fragment, and which one it is."""

    number: jax.Array  # p; int32, shape ()
    values: jax.Array  # shape (size,)
    steps: Any = None  # that a commit is about; int32, shape ()


class Worker(NamedTuple):
    """State of a worker that exchanges fragments."""

    rule: State
    turn: jax.Array  # i, which names the fragment that it sends next; int32, shape ()
    base: jax.Array  # θ̃ as the worker last received each fragment, shape (P, size)
    steps: jax.Array  # since then, up to its last commit; int32, shape (P,)
    coding: Any = ()  # with compression, by fragment: the residual of error feedback, and the method's memory


class WorkerInStep(Worker):
    """The same where all workers exchange the same fragment at a time."""

    def align_to_version(self, version: Any) -> "WorkerInStep":
        """Return the state with the fragment that is due after so many updates; see `rules.alignment`."""
        return self._replace(turn=jnp.asarray(version, jnp.int32))


class Cut:
    """How a tree is laid out as fragments.

    Args:
        params: a tree of arrays, or their shapes.
        count: P.
        strided: deal the arrays out to the fragments, instead of taking them in a row.
        layout: of the parameters.
    """

    def __init__(self, params: Params, count: int, *, strided: bool, layout: Layout = NO_LAYOUT) -> None:
        self._layout, self._params = layout, params
        leaves = jax.eval_shape(layout.split_layers, params)
        self._like = [(leaf.shape, leaf.dtype, leaf.size) for leaf in leaves]
        every = range(len(leaves))
        self._order = [i for first in range(count) for i in every[first::count]] if strided else list(every)
        self.count, self.numbers = count, sum(leaf.size for leaf in leaves)
        self.size = -(-self.numbers // count)

    def apart(self, tree: Any) -> jax.Array:
        """Return a tree as an array of shape (P, size); the last fragment is filled up with zeros."""
        leaves = self._layout.split_layers(tree)
        flat = jnp.concatenate([jnp.ravel(leaves[i]) for i in self._order])
        return jnp.pad(flat, (0, self.count * self.size - self.numbers)).reshape(self.count, self.size)

    def whole(self, fragments: jax.Array) -> Any:
        """Return the tree of which `apart` made the fragments."""
        flat, first, leaves = fragments.reshape(-1), 0, dict[int, jax.Array]()
        for i in self._order:
            shape, dtype, size = self._like[i]
            leaves[i] = flat[first : first + size].reshape(shape).astype(dtype)
            first += size
        return self._layout.join_layers([leaves[i] for i in range(len(leaves))], self._params)


def fragmented(
    optimizer: DistributedOptimizer,
    window: int = 1,
    *,
    count: int,
    pattern: str,
    blend: float,
    overlap: int,
    encoder: Encoder | None = None,
    layout: Layout = NO_LAYOUT,
) -> DistributedOptimizer:
    """Return the optimizer whose workers exchange a fragment at a time, and may take steps meanwhile.

    That is the optimizer itself if there is one fragment, no blend and no overlap.

    Args:
        optimizer: whose workers send updates or parameters, and go on from the center.
        window: λ, which only an overlap needs.
        count: P ≥ 1.
        pattern: `sequential` or `strided`.
        blend: 0 ≤ α ≤ 1, the share of its own value that a worker keeps.
        overlap: 0 ≤ V < λ, the local steps that a worker takes before it adopts a reply.
        encoder: compresses each fragment as one array, if P > 1 or α > 0.
        layout: of the model's parameters.

    Raises:
        ValueError: settings out of range, or an optimizer that does not suit.
    """
    require_whole("count", count)
    require("pattern", pattern, one_of(*PATTERNS))
    require_number("blend", blend, positive=False, most=1)
    require_whole("overlap", overlap, least=0)
    if count == 1 and not (blend or overlap):
        return optimizer
    if words := _unfit(optimizer):
        raise ValueError(words)
    if problem := check_overlap(optimizer.worker, overlap, window):
        raise ValueError(problem)
    synchrony = optimizer.synchrony._replace(overlap=overlap)
    if count == 1 and not blend:
        return optimizer._replace(synchrony=synchrony)
    if not synchrony.direct:
        raise ValueError("its server drops commits or lets workers wait; choose diloco or averaging, for example")
    if count > 1 and _looks_back(optimizer.server):
        raise ValueError("its server compares with what a worker pulled, which is one fragment; set fragments.count=1")
    if count > 1 and synchrony.quorum != ALL and (synchrony.quorum > 1 or synchrony.grace):
        synchrony = synchrony._replace(max_staleness=0, rejoins=True)

    def cut(params: Params) -> Cut:
        return Cut(params, count, strided=pattern == "strided", layout=layout)

    if encoder and (optimizer.worker.sends != "delta" or synchrony.rejoins):
        why = "only updates can be compressed, and none may be dropped as late"
        raise ValueError(f"{why}; set compression=none, or choose diloco without quorum.size")
    state_type = WorkerInStep if synchrony.quorum != 1 or synchrony.rejoins else Worker
    sender = _sender(optimizer.worker, cut, count, blend, overlap, encoder, state_type)
    receiver = _receiver(optimizer.server, cut, encoder and encoder[0])
    return optimizer._replace(worker=sender, server=receiver, synchrony=synchrony)


def check_overlap(worker: WorkerRule, overlap: int, window: int) -> str | None:
    """Return why a reply would be adopted after the next commit, so that windows are lost; None if it would not."""
    if overlap and overlap >= window:
        return f"overlap={overlap}: a window has {window} steps; set it below, or optimizer.window higher"
    if overlap and worker.steps.until is not None:
        return (
            f"overlap={overlap}: windows of its workers may be shorter than that, and would be lost; set it to 0, or "
            "optimizer.dynamic=false where there is one"
        )
    return None


def _sender(
    worker: WorkerRule,
    cut: Callable[[Params], Cut],
    count: int,
    blend: float,
    overlap: int,
    encoder: Encoder | None,
    state_type: type[Worker],
) -> WorkerRule:
    """Return the rule of workers that send and adopt one fragment at a time."""

    def begin(params: Params) -> Worker:
        none, base = jnp.zeros((), jnp.int32), cut(params).apart(params)
        coding: Any = ()
        if encoder:
            coding = jnp.zeros_like(base), jax.vmap(encoder[0].init, in_axes=(0, None))(base, jax.random.key(0))
        return state_type(worker.init(params), none, base, jnp.zeros(count, jnp.int32), coding)

    def encode(values: jax.Array, coding: Any, p: jax.Array, key: Any) -> tuple[Any, Any]:
        if encoder is None:
            return values, coding
        (method, share), (error, memory) = encoder, jax.tree.map(lambda leaf: leaf[p], coding)
        z = values + share * error if share else values
        code, memory = method.encode(z, memory, key)
        after = z - method.decode(code, z), memory
        return code, jax.tree.map(lambda leaf, value: leaf.at[p].set(value), coding, after)

    def commit(window: Window, state: Worker) -> tuple[Message, Worker]:
        layout, steps = cut(window.end), state.steps + window.steps
        p = state.turn % count
        since = window._replace(start=layout.whole(state.base), steps=steps[p])
        message, rule = worker.commit(since, state.rule)
        values, coding = encode(layout.apart(message)[p], state.coding, p, window.key)
        return Fragment(p, values, steps[p]), state_type(rule, state.turn + 1, state.base, steps, coding)

    def adopt(reply: Reply, window: Window, state: Worker) -> tuple[Params, Worker]:
        layout = cut(window.end)
        own, p = layout.apart(window.end), reply.number
        values = blend * own[p] + (1 - blend) * reply.values if blend else reply.values
        steps = state.steps + window.steps if overlap else state.steps  # the window is under way, and goes on from 0
        base = state.base.at[p].set(reply.values)
        return layout.whole(own.at[p].set(values)), state._replace(turn=p + 1, base=base, steps=steps.at[p].set(0))

    def rejoin(center: Params, state: Worker) -> Worker:
        again = begin(center)
        return again._replace(rule=worker.rejoin(center, state.rule), turn=state.turn, coding=state.coding)

    inside = worker.steps.within(lambda state: state.rule)
    if correct := inside.correct:  # it looks back at the center, which a window no longer begins at
        inside = inside._replace(
            correct=lambda g, params, start, state: correct(g, params, cut(start).whole(state.base), state)
        )
    if gradient := inside.gradient:
        inside = inside._replace(
            gradient=lambda step, state: gradient(step._replace(start=cut(step.start).whole(state.base)), state)
        )
    sender = worker._replace(commit=commit, adopt=adopt, init=begin, rejoin=rejoin, steps=inside)
    return sender._replace(sends="encoded" if encoder else "several")


def _receiver(server: ServerRule, cut: Callable[[Params], Cut], method: Compressor | None) -> ServerRule:
    """Return the rule of a server that updates one fragment at a time, each with a state of its own."""

    def init(center: Params, workers: int) -> State:
        return jax.vmap(lambda values: server.init(values, workers))(cut(center).apart(center))

    def update(commits: Commits, state: State, center: Params) -> Update:
        layout, sent = cut(center), commits.message
        p, fragments = sent.number[0], layout.apart(center)
        if method:
            sent = sent._replace(values=jax.vmap(lambda code: method.decode(code, fragments[0]))(sent.values))
        pulled = jax.vmap(layout.apart)(commits.pulled)[:, p]
        told = commits._replace(message=sent.values, pulled=pulled, steps=sent.steps)
        made = server.update(told, jax.tree.map(lambda leaf: leaf[p], state), fragments[p])
        state = jax.tree.map(lambda leaf, value: leaf.at[p].set(value), state, made.state)
        replies = Fragment(sent.number, jnp.broadcast_to(made.center, sent.values.shape))
        after = layout.whole(fragments.at[p].set(made.center))
        norm = jnp.linalg.norm(sent.values.astype(jnp.float32), axis=1) if made.norm is None else made.norm
        return Update(after, state, replies, made.metrics, norm)

    return ServerRule(init, update).declare(mean_only=server.mean_only, elementwise=False)


def _looks_back(server: ServerRule) -> bool:
    """Return whether a rule reads the center that workers pulled, which its update then depends on."""

    def update(pulled: jax.Array) -> Any:  # only traced: an array would start JAX before its threads are chosen
        center, one = jnp.zeros(2), jnp.ones(1, jnp.int32)
        return server.update(Commits(0 * one, 0 * one, center[None], pulled, one), server.init(center, 1), center)

    traced = jax.make_jaxpr(update)(jax.ShapeDtypeStruct((1, 2), jnp.float32)).jaxpr
    (pulled,) = traced.invars
    return any(each is pulled for equation in traced.eqns for each in equation.invars)


def _unfit(optimizer: DistributedOptimizer) -> str | None:
    """Return why the workers of an optimizer cannot exchange fragments; None: they can."""
    worker, synchrony = optimizer.worker, optimizer.synchrony
    if optimizer.peers:
        return "it is decentralized; choose an optimizer with a server"
    if optimizer.result:
        return "it evaluates something else than the center; choose diloco or averaging, for example"
    if worker.sends == "several" and worker.steps.takes == "local":
        return "its workers send multi-part messages; leave attack=noise out"
    if worker.sends not in ("delta", "parameters"):
        return "its workers send no updates or parameters that can be cut; choose diloco or averaging, for example"
    if worker.pull or worker.steps.takes != "local" or worker.steps.passes:
        return "its workers need the whole center in each window; choose diloco or averaging, for example"
    if (synchrony.fetch, synchrony.period, synchrony.groups) != (1, 1, None):
        return "its updates could mix commits of different fragments; choose diloco or averaging, for example"
    return None

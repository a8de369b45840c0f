"""The pure functions of all-reduce: the collective, and the update that every worker makes of its result."""

from collections.abc import Callable, Sequence
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.launchers.ray.transport.collective import AXIS
from distopt.optimizers.parts.carried import Sent
from distopt.rules import Commits, DistributedOptimizer, Message, Params, State, Update
from distopt.training.pipeline.visits import Visit
from distopt.training.server.update import Folded, fold
from distopt.trees import tree_bytes

BUCKET_BYTES = 2**25  # beyond it, copying arrays into one buffer costs more than a collective for each
PADDED_TO = 4  # elements of a gathered array, so that dtypes such as int4 fill whole bytes


def gathered_leaves(message: Message, *, every: bool) -> Any:
    """Return for each leaf of a message whether it is all-gathered: `every` one, or all but the rule's floats."""
    if isinstance(message, Sent | Visit):
        envelope = gathered_leaves(tuple(message[1:]), every=True)
        return type(message)(gathered_leaves(message.rule, every=every), *envelope)
    return jax.tree.map(lambda leaf: every or not jnp.issubdtype(leaf.dtype, jnp.floating), message)


def total(told: tuple[Message, jax.Array], gathered: Any) -> Message:
    """Return the sum of the messages of all processes; gathered leaves come from each, along a new leading axis.

    The sum is a weighted one if messages carry the shares of their clients.

    Args:
        told: this process's message, and whether it counts, 1 or 0.
        gathered: see `gathered_leaves`.
    """
    message, counts = told
    if isinstance(message, Visit):
        message = _scale_summed(message, gathered, message.client.share)
    leaves, structure = jax.tree.flatten(message)
    is_gathered = jax.tree.leaves(gathered)
    results: dict[int, jax.Array] = {}
    for bucket in fill_buckets(leaves, is_gathered, BUCKET_BYTES):
        own = [leaves[i] for i in bucket]
        combined = _gather_bucket(own) if is_gathered[bucket[0]] else _sum_bucket(own, counts)
        results.update(zip(bucket, combined, strict=True))
    return jax.tree.unflatten(structure, [results[i] for i in range(len(leaves))])


def _scale_summed(message: Message, gathered: Any, factor: jax.Array) -> Message:
    def scale(leaf: jax.Array, is_gathered: bool) -> jax.Array:
        return leaf if is_gathered else (leaf * factor).astype(leaf.dtype)

    return jax.tree.map(scale, message, gathered)


def _sum_bucket(leaves: Sequence[jax.Array], counts: jax.Array) -> list[jax.Array]:
    flat = jnp.concatenate([leaf.ravel() for leaf in leaves])
    summed = jax.lax.psum(jnp.where(counts > 0, flat, jnp.zeros_like(flat)), AXIS)
    parts = jnp.split(summed, np.cumsum([leaf.size for leaf in leaves])[:-1])
    return [part.reshape(leaf.shape) for part, leaf in zip(parts, leaves, strict=True)]


def _gather_bucket(leaves: Sequence[jax.Array]) -> list[jax.Array]:
    """All-gather arrays of any dtypes as one buffer of bytes."""
    buffers = [jnp.pad(leaf.ravel(), (0, -leaf.size % PADDED_TO)).view(jnp.uint8) for leaf in leaves]
    gathered = jax.lax.all_gather(jnp.concatenate(buffers), AXIS)
    parts = jnp.split(gathered, np.cumsum([buffer.size for buffer in buffers])[:-1], axis=1)
    return [
        part.view(leaf.dtype)[:, : leaf.size].reshape(len(part), *leaf.shape)
        for part, leaf in zip(parts, leaves, strict=True)
    ]


def fill_buckets(leaves: Sequence[jax.Array], is_gathered: Sequence[bool], most_bytes: int) -> list[list[int]]:
    """Return the indices of the leaves that travel in each collective, which costs milliseconds however small it is.

    Those of a bucket are all gathered, or all summed and of one dtype. A leaf above `most_bytes` travels alone.
    """
    buckets: list[list[int]] = []
    filling: dict[str, list[int]] = {}
    room: dict[str, int] = {}
    for i, leaf in enumerate(leaves):
        kind = "gathered" if is_gathered[i] else leaf.dtype.name
        size = tree_bytes(leaf)
        if size > room.get(kind, -1):
            filling[kind], room[kind] = [], most_bytes
            buckets.append(filling[kind])
        filling[kind].append(i)
        room[kind] -= size
    return buckets


def own_commit(rules: DistributedOptimizer, center: Params, state: State, message: Message) -> tuple[jax.Array, Any]:
    """Return the norm of a worker's own commit, and the rule's metrics of single commits."""
    commits = jax.tree.map(lambda leaf: jnp.asarray(leaf)[None], message)
    zero, one = jnp.zeros(1, jnp.int32), jnp.ones(1, jnp.int32)
    folded = fold(rules, center, state, Commits(zero, zero, commits, None, one))
    return folded.norm[0], {name: value for name, value in folded.update.metrics.items() if value.ndim}


def own_norm(center: Params, state: State, message: Message) -> tuple[jax.Array, Any]:
    """Return what `own_commit` does of a commit that is all-gathered: a norm that tells whether it is finite.

    The update sees each commit, and measures it as a server would.
    """
    floats = [leaf for leaf in jax.tree.leaves(message) if jnp.issubdtype(leaf.dtype, jnp.floating)]
    return jnp.sqrt(sum(jnp.sum(jnp.square(leaf.astype(jnp.float32))) for leaf in floats)), {}


def apply_summed(
    rules: DistributedOptimizer,
    gathered: Any,
    center: Params,
    state: State,
    summed: Message,
    who: jax.Array,
    steps: jax.Array,
) -> Update:
    """Return the update of what `total` returned, with one reply for all committers.

    The rule needs no more than the mean of summed leaves, so the first commit may be all of the sum, and the others 0.
    """
    q = len(who)
    if isinstance(summed, Visit):  # the rule applies the first commit's weight again
        summed = _scale_summed(summed, gathered, 1 / summed.client.share[who[0]])

    def stack(leaf: jax.Array, whole: bool) -> jax.Array:
        return leaf[who] if whole else jnp.pad(leaf[None], ((0, q - 1), *[(0, 0)] * leaf.ndim))

    commits = Commits(who, jnp.zeros(q, jnp.int32), jax.tree.map(stack, summed, gathered), None, steps)
    update = fold(rules, center, state, commits).update
    replies = None if update.replies is None else [jax.tree.map(lambda leaf: leaf[0], update.replies)]
    return update._replace(replies=replies, metrics={k: v for k, v in update.metrics.items() if not v.ndim})


def apply_gathered(
    program: Callable[..., Folded], center: Params, state: State, codes: Message, who: np.ndarray, steps: np.ndarray
) -> Update:
    """Return the update of all-gathered commits by a server's own program, and so with its bits."""
    update, norms = program(center, state, _unstacked(codes, who), who, np.zeros_like(who), steps, None)
    return update._replace(metrics={"commit_norm": norms, **update.metrics})


@jax.jit
def _unstacked(stacked: Message, who: jax.Array) -> list[Message]:
    return [jax.tree.map(lambda leaf, i=i: leaf[who[i]], stacked) for i in range(len(who))]

"""Scaled dot-product attention, for the built-in GPT and for converted modules.

The plain kernel writes a score for every pair of positions. cuDNN's fused kernel keeps the scores on the chip, and
computes them again in its backward pass (T. Dao et al., "FlashAttention", 2022, arXiv:2205.14135).
"""

import math
from collections.abc import Callable
from typing import Any

import jax
import jax.numpy as jnp
from jax._src.cudnn import fused_attention_stablehlo as cudnn
from jax.sharding import PartitionSpec

from distopt.tasks import tracing

PLAIN, FUSED = "plain", "cudnn"
SCOPES = {PLAIN: "plain_attention", FUSED: "cudnn_attention"}  # by which traces and profiles show the kernel
LOWEST_BIAS = -(2.0**30)  # for the fused kernel, in which a tile of scores that are all −∞ gives NaN


def attend(
    queries: jax.Array,
    keys: jax.Array,
    values: jax.Array,
    mask: jax.Array | None = None,
    *,
    is_causal: bool = False,
    scale: float | None = None,
    drop: Callable[[jax.Array], jax.Array] | None = None,
) -> jax.Array:
    """Return softmax(scale Q Kᵀ + mask) V, of shape (batch, T, heads, e). A query that may see no key gets zeros.

    Args:
        queries: shape (batch, T, heads, d).
        keys: shape (batch, S, groups, d). Neighbouring heads share a group's keys and values.
        values: shape (batch, S, groups, e).
        mask: four axes that broadcast to (batch, heads, T, S); whether a query may see a key, or what its score gains.
        is_causal: query t sees only the keys up to t; not together with a mask.
        scale: None for 1 / √d.
        drop: the dropout of the weights of the values.
    """
    if drop is None and _can_fuse(queries, values, is_causal):
        with jax.named_scope(SCOPES[FUSED]):
            return _attend_fused(queries, keys, values, mask, is_causal, scale)
    with jax.named_scope(SCOPES[PLAIN]):
        return _attend_plainly(queries, keys, values, mask, is_causal, scale, drop)


def _can_fuse(queries: jax.Array, values: jax.Array, is_causal: bool) -> bool:
    if queries.dtype != jnp.bfloat16 or not tracing.is_for_gpu() or not cudnn.check_compute_capability("8.0"):
        return False
    head_size = queries.shape[-1]
    largest_head = 256 if cudnn.check_compute_capability("9.0") else 128
    if head_size % 8 or head_size > largest_head or head_size != values.shape[-1]:
        return False
    length, key_length = queries.shape[1], values.shape[1]
    if is_causal and length == key_length:  # which may be padded
        return True
    return length % 2 == key_length % 2 == 0


def _attend_fused(
    queries: jax.Array, keys: jax.Array, values: jax.Array, mask: jax.Array | None, is_causal: bool, scale: float | None
) -> jax.Array:
    batch, length, heads, _ = queries.shape
    if length % 2:  # the kernel needs even lengths, and no causal query sees a later key
        padded = [jnp.pad(each, ((0, 0), (0, 1), (0, 0), (0, 0))) for each in (queries, keys, values)]
        return _call_cudnn(*padded, scale=scale, is_causal=True)[:, :length]
    if mask is None:
        return _call_cudnn(queries, keys, values, scale=scale, is_causal=is_causal)
    whole = batch, heads, length, keys.shape[1]  # under `vmap` the kernel broadcasts no axis
    if mask.dtype == bool:
        sees_keys = mask.any(axis=-1, keepdims=True)
        allowed = jnp.broadcast_to(mask | ~sees_keys, whole)
        found = _call_cudnn(queries, keys, values, None, allowed, scale=scale)
    else:
        highest = jax.lax.stop_gradient(mask).max(axis=-1, keepdims=True)
        sees_keys = highest > -jnp.inf
        relative = jnp.maximum(mask - jnp.where(sees_keys, highest, 0), LOWEST_BIAS)  # bfloat16 keeps few digits
        bias = jnp.where(sees_keys, relative, 0).astype(queries.dtype)
        found = _call_cudnn(queries, keys, values, jnp.broadcast_to(bias, whole), scale=scale)
    return jnp.where(sees_keys.swapaxes(1, 2), found, 0)


def _call_cudnn(*operands: Any, scale: float | None, is_causal: bool = False) -> jax.Array:
    """Take queries, keys, values, and perhaps a bias and a mask."""

    def call(*operands: jax.Array | None) -> jax.Array:
        leading = jax.tree.map(_lead_with_mapped_axis, operands)
        found = jax.nn.dot_product_attention(*leading, scale=scale, is_causal=is_causal, implementation="cudnn")
        return _lead_with_mapped_axis(found)  # for its gradient

    mesh, divides_features = tracing.read_division()
    if mesh is None or jax.sharding.get_abstract_mesh().manual_axes:  # as in a pipeline's stage
        return call(*operands)
    # Left to the compiler, the operands might be split along positions or within heads, which the kernel refuses.
    batch, _, groups, _ = operands[1].shape
    by_heads = mesh.axis_names if divides_features and groups % mesh.size == 0 else None
    by_samples = mesh.axis_names if not by_heads and batch % mesh.size == 0 else None
    of_vectors, of_scores = PartitionSpec(by_samples, None, by_heads), PartitionSpec(by_samples, by_heads)
    specs = (*[of_vectors] * 3, *[of_scores] * len(operands[3:]))
    return jax.shard_map(call, mesh=mesh, in_specs=specs, out_specs=of_vectors, check_vma=False)(*operands)


def _lead_with_mapped_axis(array: jax.Array) -> jax.Array:
    """Return the same array. Under `vmap` a reshape moves the mapped axis to the front, where the kernel needs it."""
    return array.reshape(*array.shape[:2], -1).reshape(array.shape)


def _attend_plainly(
    queries: jax.Array,
    keys: jax.Array,
    values: jax.Array,
    mask: jax.Array | None,
    is_causal: bool,
    scale: float | None,
    drop: Callable[[jax.Array], jax.Array] | None,
) -> jax.Array:
    """Normalize the softmax after the product with the values, which has e numbers for each query instead of S."""
    q, k, v = (each.swapaxes(1, 2) for each in (queries, keys, values))
    if (sharing := q.shape[1] // k.shape[1]) > 1:
        k, v = (jnp.repeat(each, sharing, axis=1) for each in (k, v))
    q = q / math.sqrt(q.shape[-1]) if scale is None else q * scale
    scores = jnp.einsum("bhtd,bhsd->bhts", q, k, preferred_element_type=jnp.float32)
    if is_causal:
        scores = jnp.where(jnp.tri(q.shape[2], k.shape[2], dtype=bool), scores, -jnp.inf)
    if mask is not None:
        scores = jnp.where(mask, scores, -jnp.inf) if mask.dtype == bool else scores + mask
    highest = jax.lax.stop_gradient(scores).max(axis=-1, keepdims=True)
    if mask is not None:
        highest = jnp.where(highest == -jnp.inf, 0, highest)
    weights = jnp.exp(scores - highest)
    total = weights.sum(axis=-1, keepdims=True)
    if mask is not None:
        total = jnp.where(total == 0, 1, total)
    kept = drop(weights) if drop else weights
    found = jnp.einsum("bhts,bhsd->bhtd", kept.astype(v.dtype), v) / total
    return found.astype(v.dtype).swapaxes(1, 2)

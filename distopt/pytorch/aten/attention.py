"""ATen's `scaled_dot_product_attention`, which an export keeps whole so that a GPU can take a fused kernel."""

import math
from collections.abc import Callable, Sequence
from typing import Any

import jax.numpy as jnp

from distopt.pytorch.aten import layers, stochastic
from distopt.tasks import Key
from distopt.tasks.attention import attend

OPERATOR = "scaled_dot_product_attention.default"
MASK, DROPOUT = 3, 4  # the places of these arguments


def has_dropout(arguments: Sequence[Any]) -> bool:
    """Return whether a node of the operator is random."""
    return len(arguments) > DROPOUT and arguments[DROPOUT] > 0


def _attend(
    key: Key,
    query: Any,
    keys: Any,
    values: Any,
    attn_mask: Any = None,
    dropout_p: float = 0.0,
    is_causal: bool = False,
    *,
    scale: float | None = None,
    enable_gqa: bool = False,
) -> Any:
    """Take shapes (…, heads, positions, features). Their leading axes broadcast, and any of them may be missing."""
    operands = layers.narrow(query, keys, values)
    rank = max(each.ndim for each in operands)
    query, keys, values = (_add_axes(each, max(rank, 4)) for each in operands)
    leading = jnp.broadcast_shapes(query.shape[:-3], keys.shape[:-3], values.shape[:-3])
    groups = max(keys.shape[-3], values.shape[-3])
    heads = max(query.shape[-3], groups)

    def merge_batch(array: Any, own_heads: int) -> Any:
        whole = jnp.broadcast_to(array, (*leading, own_heads, *array.shape[-2:]))
        return whole.reshape(math.prod(leading), *whole.shape[-3:])

    def drop(weights: Any) -> Any:
        return stochastic.dropout(key, weights, dropout_p, True)[0]

    mask = None
    if attn_mask is not None:
        mask = _add_axes(jnp.asarray(attn_mask), query.ndim)
        mask = merge_batch(mask, mask.shape[-3])
    found = attend(
        merge_batch(query, heads).swapaxes(1, 2),
        merge_batch(keys, groups).swapaxes(1, 2),
        merge_batch(values, groups).swapaxes(1, 2),
        mask,
        is_causal=is_causal,
        scale=scale,
        drop=drop if dropout_p and key is not None else None,
    )
    shape = *leading, heads, query.shape[-2], values.shape[-1]
    return found.swapaxes(1, 2).reshape(shape[-rank:])


def _add_axes(array: Any, rank: int) -> Any:
    return jnp.expand_dims(array, tuple(range(rank - array.ndim)))


OPERATORS: dict[str, Callable[..., Any]] = {OPERATOR: _attend}

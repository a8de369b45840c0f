"""Trimmed means of the columns of an array, by Batcher's odd-even merge sort.

A sorting network takes minima and maxima of whole rows. XLA's own sort takes a hundred times as long on a CPU.
"""

from collections.abc import Iterator, Sequence

import jax
import jax.numpy as jnp
import numpy as np

UNROLLED = 64  # most rows whose network is written out: that of more takes too long to compile
BLOCK = 2**15  # numbers that are sorted at a time, so that a core's cache holds them
LANES = 16  # a block's columns are a multiple of it, for vector instructions


def list_stages(q: int) -> Iterator[list[tuple[int, int]]]:
    """Yield the stages of the network for q rows: disjoint pairs, whose first row gets the minimum."""
    p = 1
    while p < q:
        k = p
        while k:
            firsts = (i for j in range(k % p, q - k, 2 * k) for i in range(j, min(j + k, q - k)))
            yield [(i, i + k) for i in firsts if i // (2 * p) == (i + k) // (2 * p)]
            k //= 2
        p *= 2


def trim_and_average(leaf: jax.Array, f: int) -> jax.Array:
    """Return the mean along the leading axis without the f largest and the f smallest values of each number."""
    if len(leaf) <= UNROLLED:
        return _average_inner_rows(_sort_unrolled(leaf), f)
    if jax.default_backend() != "cpu" or not leaf.size:
        return _average_inner_rows(list(jnp.sort(leaf, axis=0)), f)
    return _trim_in_blocks(leaf.reshape(len(leaf), -1), f).reshape(leaf.shape[1:])


def _average_inner_rows(rows: Sequence[jax.Array], f: int) -> jax.Array:
    kept = rows[f : len(rows) - f]
    return sum(kept[1:], start=kept[0]) / len(kept)


def _sort_unrolled(leaf: jax.Array) -> list[jax.Array]:
    rows = list(leaf)
    for stage in list_stages(len(rows)):
        for low, high in stage:
            rows[low], rows[high] = jnp.minimum(rows[low], rows[high]), jnp.maximum(rows[low], rows[high])
    return rows


def _trim_in_blocks(matrix: jax.Array, f: int) -> jax.Array:
    """Return `trim_and_average` of a matrix, by a loop over the stages within a loop over blocks of columns."""
    q, columns = matrix.shape
    width = min(columns, LANES * max(1, BLOCK // (q * LANES)))
    stages = list(list_stages(q))
    partners = np.tile(np.arange(q, dtype=np.int32), (len(stages), 1))  # a row that rests is its own partner
    for partner, stage in zip(partners, stages, strict=True):
        for low, high in stage:
            partner[low], partner[high] = high, low

    def compare_rows(rows: jax.Array, partner: jax.Array) -> tuple[jax.Array, None]:
        others = rows.at[partner].get(mode="promise_in_bounds")
        is_low = (jnp.arange(q) < partner)[:, None]
        return jnp.where(is_low, jnp.minimum(rows, others), jnp.maximum(rows, others)), None

    def trim_block(number: jax.Array, means: jax.Array) -> jax.Array:
        first = jnp.minimum(number * width, columns - width)  # the last block overlaps the one before
        block = jax.lax.dynamic_slice_in_dim(matrix, first, width, axis=1)
        rows, _ = jax.lax.scan(compare_rows, block, jnp.asarray(partners))
        return jax.lax.dynamic_update_slice_in_dim(means, _average_inner_rows(list(rows), f), first, axis=0)

    like = jax.eval_shape(lambda row: _average_inner_rows([row], 0), matrix[0])
    return jax.lax.fori_loop(0, -(-columns // width), trim_block, jnp.zeros_like(like))

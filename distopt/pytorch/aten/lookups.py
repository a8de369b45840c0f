"""ATen's operators that read or reduce at computed places: bags of embeddings, sampling grids, scatters, searches."""

import math
from collections.abc import Callable, Sequence
from functools import partial
from itertools import product
from typing import Any

import jax
import jax.numpy as jnp

from distopt.pytorch.aten import shapes

SUM, MEAN, MAX = range(3)  # modes of a bag
LINEAR, NEAREST, CUBIC = range(3)  # interpolations of a grid
ZEROS, BORDER, REFLECTION = range(3)  # what lies outside an image


def _embedding_bag(
    weight: Any,
    indices: Any,
    offsets: Any,
    by_frequency: bool = False,
    mode: int = SUM,
    sparse: bool = False,
    per_sample_weights: Any = None,
    include_last_offset: bool = False,
    padding_idx: int = -1,
) -> tuple[Any]:
    rows, count = shapes.embedding(weight, indices, -1, by_frequency), len(offsets) - include_last_offset
    rows = rows if per_sample_weights is None else rows * per_sample_weights[:, None]
    bags = jnp.searchsorted(offsets, jnp.arange(len(indices)), side="right") - 1
    bags = jnp.where(indices == padding_idx, count, bags)  # a segment beyond the last is dropped
    sizes = jax.ops.segment_sum(jnp.ones((len(rows), 1), int), bags, count)
    if mode == MAX:
        return (jnp.where(sizes > 0, jax.ops.segment_max(rows, bags, count), 0),)
    total = jax.ops.segment_sum(rows, bags, count)
    return (total / jnp.maximum(sizes, 1) if mode == MEAN else total,)


def _scatter_reduce(x: Any, dim: int, index: Any, src: Any, reduce: str, *, include_self: bool = True) -> Any:
    x, places, values = jnp.asarray(x), shapes.grid(dim, index), src[tuple(map(slice, index.shape))].astype(x.dtype)
    whole = jnp.issubdtype(x.dtype, jnp.integer)
    low, high = (jnp.iinfo(x.dtype).min, jnp.iinfo(x.dtype).max) if whole else (-jnp.inf, jnp.inf)
    method, neutral = {"prod": ("multiply", 1), "amax": ("max", low), "amin": ("min", high)}.get(reduce, ("add", 0))
    found = getattr((x if include_self else x.at[places].set(neutral)).at[places], method)(values)
    if reduce != "mean":
        return found
    counts = jnp.maximum(jnp.full(x.shape, int(include_self)).at[places].add(1), 1)
    return found // counts if whole else found / counts


def _masked_scatter(x: Any, mask: Any, source: Any) -> Any:
    x, mask = jnp.broadcast_arrays(x, mask)
    return jnp.where(mask, jnp.ravel(source)[jnp.cumsum(mask).reshape(mask.shape) - 1], x)


def _grid_sample(x: Any, grid: Any, interpolation: int, padding: int, align_corners: bool) -> Any:
    """Interpolate images or volumes. A grid lists its coordinates from the last axis backwards."""
    taps = [
        _taps(jnp.asarray(grid[..., -1 - axis], jnp.float32), size, interpolation, padding, align_corners)
        for axis, size in enumerate(x.shape[2:])
    ]
    pixels, samples = jnp.moveaxis(x, 1, -1), jnp.arange(len(x)).reshape(-1, *[1] * len(taps))
    corners = (zip(*corner, strict=True) for corner in product(*taps))
    total = sum(pixels[samples, *places] * jnp.expand_dims(math.prod(weights), -1) for places, weights in corners)
    return jnp.moveaxis(total, -1, 1).astype(x.dtype)


def _taps(at: Any, size: int, interpolation: int, padding: int, align_corners: bool) -> list[tuple[Any, Any]]:
    """Return the pixels along one axis that coordinates from −1 to 1 read, each with its weight."""
    low, span = (0.0, size - 1) if align_corners else (-0.5, size)

    def inside(place: Any) -> Any:
        if padding == REFLECTION and span:
            place = low + span - jnp.abs((place - low) % (2 * span) - span)
        return place if padding == ZEROS else jnp.where(place <= 0, 0, jnp.where(place >= size - 1, size - 1, place))

    at = low + (at + 1) / 2 * span
    if interpolation == CUBIC:
        found = [(inside(jnp.floor(at) + i), _cubic(i - at % 1 if i > 0 else at % 1 - i)) for i in (-1, 0, 1, 2)]
    elif interpolation == NEAREST:
        found = [(jnp.round(inside(at)), jnp.ones_like(at))]
    else:
        first = jnp.floor(at := inside(at))
        found = [(first, first + 1 - at), (first + 1, at - first)]
    return [(place.clip(0, size - 1).astype(int), weight * ((place >= 0) & (place < size))) for place, weight in found]


def _cubic(distance: Any) -> Any:
    """Return Keys' kernel with a = −0.75."""
    return jnp.where(
        distance <= 1, (1.25 * distance - 2.25) * distance**2 + 1, 0.75 * (1 - distance) * (distance - 2) ** 2
    )


def _max_unpool(x: Any, indices: Any, sizes: Sequence[int]) -> Any:
    values, places = (jnp.reshape(each, (*x.shape[:-2], -1)) for each in (x, indices))
    empty = jnp.zeros((*x.shape[:-2], math.prod(sizes)), x.dtype)
    return empty.at[shapes.grid(-1, places)].set(values).reshape(*x.shape[:-2], *sizes)


def _searchsorted(known: Any, x: Any, *, out_int32: bool = False, right: bool = False, side: str | None = None) -> Any:
    search = partial(jnp.searchsorted, side=side or ("right" if right else "left"))
    return (search if known.ndim == 1 else jnp.vectorize(search, signature="(n),(m)->(m)"))(known, x)


OPERATORS: dict[str, Callable[..., Any]] = {
    **dict.fromkeys(("_embedding_bag", "_embedding_bag_forward_only"), _embedding_bag),
    "scatter_reduce": _scatter_reduce,
    "masked_scatter": _masked_scatter,
    **dict.fromkeys(("grid_sampler_2d", "grid_sampler_3d"), _grid_sample),
    "max_unpool2d": _max_unpool,
    "searchsorted": _searchsorted,
    "bucketize": lambda x, boundaries, out_int32=False, right=False: _searchsorted(boundaries, x, right=right),
}

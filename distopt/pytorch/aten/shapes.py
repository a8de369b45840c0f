"""ATen's operators that make, view, index and join tensors."""

from collections.abc import Callable, Sequence
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.tasks import fusion, tracing


def _along(x: Any, dim: int, index: Any) -> tuple[Any, ...]:
    """Return an index of one axis."""
    return *[slice(None)] * (dim % x.ndim), index


def _slice(x: Any, dim: int = 0, start: int | None = None, end: int | None = None, step: int = 1) -> Any:
    first, last, _ = slice(start, end).indices(x.shape[dim])
    return jax.lax.slice_in_dim(x, first, max(first, last), step, dim % x.ndim)


def _slice_scatter(x: Any, src: Any, dim: int = 0, start: Any = None, end: Any = None, step: int = 1) -> Any:
    return _set(x, _along(x, dim, slice(*slice(start, end, step).indices(x.shape[dim]))), src)


def _set(x: Any, index: Any, values: Any, accumulate: bool = False) -> Any:
    places, values = jnp.asarray(x).at[index], jnp.asarray(values, x.dtype)
    return places.add(values) if accumulate else places.set(values)


def _expand(x: Any, size: Sequence[int], implicit: bool = False) -> Any:
    own = (1,) * (len(size) - x.ndim) + x.shape
    return jnp.broadcast_to(x, [old if new == -1 else new for old, new in zip(own, size, strict=True)])


def _squeeze(x: Any, dim: int | Sequence[int] | None = None) -> Any:
    asked = range(x.ndim) if dim is None else [dim] if isinstance(dim, int) else dim
    return jnp.squeeze(x, [each for each in asked if x.ndim and x.shape[each] == 1])


def _split(x: Any, sizes: Sequence[int], dim: int = 0) -> Any:
    return jax.lax.split(x, sizes, dim % x.ndim)


def _cat(tensors: Sequence[Any], dim: int = 0) -> Any:
    return jnp.concatenate([each for each in tensors if each.shape != (0,)] or tensors, dim)  # ATen skips those


def _indices(given: Sequence[Any]) -> tuple[Any, ...]:
    return tuple(slice(None) if each is None else each for each in given)


def _index_put(x: Any, indices: Sequence[Any], values: Any, accumulate: bool = False) -> Any:
    mask, *others = indices
    if not others and mask.dtype == bool and values.size == 1:
        mask = jnp.reshape(mask, mask.shape + (1,) * (x.ndim - mask.ndim))
        return jnp.where(mask, jnp.asarray(x + values if accumulate else values, x.dtype), x)
    return _set(x, _indices(indices), values, accumulate)


def grid(dim: int, index: Any) -> tuple[Any, ...]:
    """Return the places that `gather` reads and `scatter` writes."""
    places = [*jnp.indices(index.shape, sparse=True)]
    places[dim] = index
    return tuple(places)


def _gather(x: Any, dim: int, index: Any, sparse_grad: bool = False) -> Any:
    x = jnp.asarray(x)
    picks_labels = x.ndim > 1 and index.shape == (*x.shape[: dim % x.ndim], 1, *x.shape[dim % x.ndim + 1 :])
    if picks_labels and jnp.issubdtype(x.dtype, jnp.floating) and tracing.is_for_gpu():
        return fusion.pick_labels(x, index, dim % x.ndim)
    return x[grid(dim, index)]


def _scatter(x: Any, dim: int, index: Any, src: Any, *, accumulate: bool = False) -> Any:
    values = src[tuple(map(slice, index.shape))] if jnp.ndim(src) else src
    return _set(x, grid(dim, index), values, accumulate)


def embedding(
    weight: Any, indices: Any, padding_idx: int = -1, by_frequency: bool = False, sparse: bool = False
) -> Any:
    """Return rows of a table; that of `padding_idx` gets no gradient."""
    if by_frequency:
        raise ValueError("embeddings with scale_grad_by_freq are not supported")
    rows = jnp.take(weight, indices, axis=0)
    return (
        rows if padding_idx < 0 else jnp.where((indices == padding_idx)[..., None], jax.lax.stop_gradient(rows), rows)
    )


def _widths(x: Any, pad: Sequence[int]) -> list[tuple[int, int]]:
    """Return the padding of each axis; ATen lists it from the last axis backwards."""
    pairs = [*zip(pad[::2], pad[1::2], strict=True)]
    return [(0, 0)] * (x.ndim - len(pairs)) + pairs[::-1]


def _constant_pad(x: Any, pad: Sequence[int], value: float = 0) -> Any:
    return jax.lax.pad(x, jnp.asarray(value, x.dtype), [(*each, 0) for each in _widths(x, pad)])


def _padded(mode: str) -> Callable[..., Any]:
    return lambda x, pad: jnp.pad(x, _widths(x, pad), mode)


def _as_strided(x: Any, size: Sequence[int], stride: Sequence[int], storage_offset: int | None = None) -> Any:
    """Strides are those of a contiguous tensor."""
    places = sum(axis * step for axis, step in zip(jnp.indices(size, sparse=True), stride, strict=True))
    return jnp.ravel(x)[places + (storage_offset or 0)]


def _unfold(x: Any, dim: int, size: int, step: int) -> Any:
    windows = jnp.arange(0, x.shape[dim] - size + 1, step)[:, None] + jnp.arange(size)
    return jnp.moveaxis(jnp.take(x, windows, dim), dim % x.ndim + 1, -1)


def _triangle(indices: Callable[..., Any]) -> Callable[..., Any]:
    return lambda rows, columns, offset=0, dtype="int32": jnp.asarray(np.stack(indices(rows, offset, columns)), dtype)


OPERATORS: dict[str, Callable[..., Any]] = {
    "sym_size": lambda x, dim: x.shape[dim],
    "sym_numel": lambda x: x.size,
    **dict.fromkeys(("alias", "clone", "lift_fresh_copy"), lambda x: x),
    "detach": lambda x: jax.lax.stop_gradient(x),
    **dict.fromkeys(("item", "_local_scalar_dense"), lambda x: jax.lax.stop_gradient(jnp.reshape(x, ()))),
    "_to_copy": lambda x, dtype=None: jnp.asarray(x, dtype),
    "copy": lambda x, src, non_blocking=False: jnp.broadcast_to(jnp.asarray(src, x.dtype), x.shape),
    **dict.fromkeys(("view.default", "_unsafe_view"), lambda x, size: jnp.reshape(x, size)),
    "permute": lambda x, dims: jnp.transpose(x, dims),
    "expand": _expand,
    "squeeze": _squeeze,
    "unsqueeze": lambda x, dim: jnp.expand_dims(x, dim),
    "repeat": lambda x, repeats: jnp.tile(x, repeats),
    "flip": lambda x, dims: jnp.flip(x, dims),
    "diagonal": lambda x, offset=0, dim1=0, dim2=1: jnp.diagonal(x, offset, dim1, dim2),
    "as_strided": _as_strided,
    "unfold": _unfold,
    "tril_indices": _triangle(np.tril_indices),
    "triu_indices": _triangle(np.triu_indices),
    "cat": _cat,
    "split_with_sizes": _split,
    "slice": _slice,
    "select": lambda x, dim, index: jax.lax.index_in_dim(x, index, dim % x.ndim, keepdims=False),
    "slice_scatter": _slice_scatter,
    "select_scatter": lambda x, src, dim, index: _set(x, _along(x, dim, index), src),
    "index": lambda x, indices: jnp.asarray(x)[_indices(indices)],
    "index_put": _index_put,
    "index_select": lambda x, dim, index: jnp.take(x, jnp.atleast_1d(index), dim),
    "gather": _gather,
    "scatter": _scatter,
    "scatter_add": lambda x, dim, index, src: _scatter(x, dim, index, src, accumulate=True),
    "embedding": embedding,
    "constant_pad_nd": _constant_pad,
    **{f"reflection_pad{n}d": _padded("reflect") for n in (1, 2, 3)},
    **{f"replication_pad{n}d": _padded("edge") for n in (1, 2, 3)},
    "arange": lambda start, end=None, step=None, *, dtype=None: jnp.arange(start, end, step, dtype),
    "scalar_tensor": lambda value, dtype="float32": jnp.asarray(value, dtype),
    "full": lambda size, value, dtype=None: jnp.full(size, value, dtype or jnp.result_type(value)),
    "full_like": lambda x, value, dtype=None: jnp.full_like(x, value, dtype),
    "fill": lambda x, value: jnp.full_like(x, value),
    "empty": lambda size, dtype="float32": jnp.zeros(size, dtype),
    **dict.fromkeys(("empty_strided", "empty_permuted"), lambda size, _, dtype="float32": jnp.zeros(size, dtype)),
}

"""ATen's products, convolutions, pooling and normalization.

With mixed precision a product takes the narrower type of its factors, and statistics are float32, as under autocast.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import product
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.pytorch.aten import singular

Sizes = Sequence[int]


def narrow(*factors: Any) -> list[Any]:
    """Return the factors of a product in the narrowest of their types."""
    dtype = min((each.dtype for each in factors), key=lambda each: each.itemsize)
    return [jnp.asarray(each, dtype) for each in factors]


def matmul(x: Any, y: Any) -> Any:
    """Return a matrix product in the narrower type."""
    return jnp.matmul(*narrow(x, y))


def _addmm(bias: Any, x: Any, y: Any, *, beta: float = 1, alpha: float = 1) -> Any:
    found = matmul(x, y)
    return (found if alpha == 1 else alpha * found) + (bias if beta == 1 else beta * bias)


def _trilinear(x: Any, y: Any, z: Any, of_x: Sizes, of_y: Sizes, of_z: Sizes, summed: Sizes, unroll: int = 1) -> Any:
    """Return the product of three tensors, each with the axes that it lacks, as in a bilinear layer."""
    own = [[i for i in range(x.ndim + len(of_x)) if i not in lacking] for lacking in (of_x, of_y, of_z, summed)]
    x, y, z = narrow(x, y, z)
    return jnp.einsum(x, own[0], y, own[1], z, own[2], own[3])


def _each(sizes: Sizes | int, count: int) -> list[int]:
    """Return a size for each spatial axis."""
    return np.broadcast_to(sizes, count).tolist()


def _channels(x: Any, values: Any) -> Any:
    """Return a value per channel that broadcasts against (batch, channels, …)."""
    return jnp.reshape(values, (-1,) + (1,) * (x.ndim - 2))


def _shifts(x: Any, first: int, kernel: Sizes, stride: Sizes, dilation: Sizes) -> Iterator[Any]:
    """Yield what each position of a kernel sees of the axes from `first` on."""
    spans = zip(x.shape[first:], kernel, stride, dilation, strict=False)
    reach = [(n - d * (k - 1) - 1) // s * s + 1 for n, k, s, d in spans]
    for position in product(*map(range, kernel)):
        axes = zip(position, dilation, reach, stride, strict=True)
        yield x[(*[slice(None)] * first, *(slice(i * d, i * d + n, s) for i, d, n, s in axes))]


def _split_tiles(x: Any, first: int, kernel: Sizes) -> Iterator[Any]:
    """Yield the `_shifts` of windows that lie side by side. Their gradient is one concatenation, not a sum of pads."""
    if not kernel:
        yield x
        return
    count, size = x.shape[first] // kernel[0], kernel[0]
    covered = jax.lax.slice_in_dim(x, 0, count * size, axis=first)
    for part in jnp.unstack(covered.reshape(*x.shape[:first], count, size, *x.shape[first + 1 :]), axis=first + 1):
        yield from _split_tiles(part, first + 1, kernel[1:])


def _shift_tiles(x: Any, first: int, kernel: Sizes, stride: Sizes, dilation: Sizes) -> Iterator[Any]:
    """Yield the `_shifts` as slices of tiles, since the gradient of a slice is fast only without a stride."""
    sizes = x.shape[first : first + len(kernel)]
    counts = [(n - d * (k - 1) - 1) // s + 1 for n, k, s, d in zip(sizes, kernel, stride, dilation, strict=True)]
    pads = [(0, 0)] * first + [(0, -n % s) for n, s in zip(sizes, stride, strict=True)] + [(0, 0)]
    tiles = dict(zip(product(*map(range, stride)), _split_tiles(jnp.pad(x, pads), first, stride), strict=True))
    for position in product(*map(range, kernel)):
        offsets, phase = np.divmod(np.multiply(position, dilation), stride)
        yield tiles[tuple(phase)][(*[slice(None)] * first, *map(slice, offsets, offsets + counts, strict=True))]


def _convolve_channels_last(x: Any, weight: Any, *spacing: Any, groups: int) -> Any:
    """Convolve in the only layout that is fast on a CPU within a loop, such as that over the batches of statistics."""
    last = x.ndim - 1
    images = (0, last, *range(1, last))
    layout = jax.lax.ConvDimensionNumbers(images, (last, last - 1, *range(last - 1)), images)
    x, weight = jnp.moveaxis(x, 1, -1), jnp.moveaxis(weight, (0, 1), (-1, -2))
    convolve: Callable[..., Any] = partial(
        jax.lax.conv_general_dilated, dimension_numbers=layout, feature_group_count=groups
    )
    return jnp.moveaxis(convolve(x, weight, *spacing), -1, 1)


def _convolution(
    x: Any,
    weight: Any,
    bias: Any,
    stride: Sizes,
    padding: Sizes,
    dilation: Sizes,
    transposed: bool,
    output_padding: Sizes,
    groups: int,
) -> Any:
    (x, weight), kernel = narrow(x, weight), weight.shape[2:]
    stride, padding, dilation, more = (_each(each, len(kernel)) for each in (stride, padding, dilation, output_padding))
    pads = [(p, p) for p in padding]
    if transposed:
        grouped = weight.reshape(groups, -1, *weight.shape[1:]).swapaxes(1, 2)
        weight = jnp.flip(grouped.reshape(-1, *grouped.shape[2:]), range(2, x.ndim))
        edges = [d * (k - 1) - p for k, d, p in zip(kernel, dilation, padding, strict=True)]
        pads = [(edge, edge + extra) for edge, extra in zip(edges, more, strict=True)]
        y = _convolve_channels_last(x, weight, [1] * len(kernel), pads, stride, dilation, groups=groups)
    else:
        y = _convolve_channels_last(x, weight, stride, pads, None, dilation, groups=groups)
    return y if bias is None else y + _channels(y, bias)


def _overhang(sizes: Sizes, kernel: Sizes, stride: Sizes, padding: Sizes, dilation: Sizes) -> list[int]:
    """Return the padding that `ceil_mode` adds at the ends; no window starts within padding."""
    found = []
    for n, k, s, p, d in zip(sizes, kernel, stride, padding, dilation, strict=True):
        span = d * (k - 1) + 1
        steps = min(-(-(n + 2 * p - span) // s), (n + p - 1) // s)
        found.append(max(0, steps * s + span - n - 2 * p))
    return found


def _max_pool(
    n: int,
    shift: Callable[..., Iterator[Any]],
    x: Any,
    kernel: Sizes,
    stride: Sizes = (),
    padding: Any = 0,
    dilation: Any = 1,
    ceil_mode: bool = False,
) -> tuple[Any, Any]:
    """Return the values and their places. Of equal ones the first gets the gradient."""
    sizes = kernel, _, padding, _ = [_each(each, n) for each in (kernel, stride or kernel, padding, dilation)]
    more = _overhang(x.shape[-n:], *sizes) if ceil_mode else [0] * n
    pads = [(0, 0)] * (x.ndim - n) + [(p, p + extra) for p, extra in zip(padding, more, strict=True)]
    channels = x.ndim - n - 1  # they go last, where convolutions have them and where strided slices vectorize
    padded = jnp.moveaxis(jnp.pad(x, pads, constant_values=-jnp.inf), channels, -1)
    is_tiled = kernel == sizes[1] and set(sizes[3]) == {1}
    shifts = _split_tiles(padded, channels, kernel) if is_tiled else shift(padded, channels, kernel, sizes[1], sizes[3])
    numbered = np.arange(math.prod(x.shape[-n:]), dtype=np.int32).reshape(x.shape[-n:])
    places = _shifts(np.pad(numbered, pads[-n:])[..., None], 0, kernel, sizes[1], sizes[3])
    best, place = next(shifts), next(places)
    for other, own in zip(shifts, places, strict=True):
        best, place = jnp.where(larger := other > best, other, best), jnp.where(larger, own, place)
    return jnp.moveaxis(best, -1, channels), jnp.moveaxis(jnp.broadcast_to(place, best.shape), -1, channels)


def _avg_pool(
    n: int,
    x: Any,
    kernel: Sizes,
    stride: Sizes = (),
    padding: Any = 0,
    ceil_mode: bool = False,
    count_include_pad: bool = True,
    divisor_override: int | None = None,
) -> Any:
    sizes = kernel, stride, padding, _ = [_each(each, n) for each in (kernel, stride or kernel, padding, 1)]
    more = _overhang(x.shape[-n:], *sizes) if ceil_mode else [0] * n

    def summed(values: Any, edge: int) -> Any:
        lead = values.ndim - n
        values = jnp.pad(values, [(0, 0)] * lead + [(p, p) for p in padding], constant_values=edge)
        values = jnp.pad(values, [(0, 0)] * lead + [(0, extra) for extra in more])
        return jax.lax.reduce_window(values, 0.0, jax.lax.add, (*[1] * lead, *kernel), (*[1] * lead, *stride), "VALID")

    return summed(x, 0) / (divisor_override or summed(jnp.ones(x.shape[-n:], x.dtype), count_include_pad))


def _mixed_along(x: Any, sizes: Sizes, weights: Callable[[int, int, int], np.ndarray]) -> Any:
    """Resize the last axes, each by a matrix of shape (old, new); `weights` also gets the number of the axis."""
    for i, new in enumerate(sizes):
        axis = x.ndim - len(sizes) + i
        matrix = jnp.asarray(weights(i, x.shape[axis], new), x.dtype)
        x = jnp.moveaxis(jnp.tensordot(x, matrix, (axis, 0), precision="highest"), -1, axis)
    return x


def _adaptive_avg_pool(x: Any, sizes: Sizes) -> Any:
    def weights(_: int, old: int, new: int) -> np.ndarray:
        source, target = np.ogrid[:old, :new]
        inside = (source >= target * old // new) & (source < -(-(target + 1) * old // new))
        return inside / inside.sum(axis=0)

    return _mixed_along(x, sizes, weights)


def _adaptive_max_pool(x: Any, sizes: Sizes) -> tuple[Any]:
    for axis, new in enumerate(sizes, x.ndim - len(sizes)):
        old = x.shape[axis]
        parts = [jax.lax.slice_in_dim(x, i * old // new, -(-(i + 1) * old // new), axis=axis) for i in range(new)]
        x = jnp.stack([part.max(axis) for part in parts], axis)
    return (x,)


def _upsample(x: Any, sizes: Sizes | None, corners: bool | None, factors: Sequence[float] | None) -> Any:
    """Interpolate linearly; with `corners=None`, take the nearest value."""

    def weights(i: int, old: int, new: int) -> np.ndarray:
        (source, target), step = np.ogrid[:old, :new], 1 / factors[i] if factors else old / new
        if corners is None:
            return source == np.minimum(np.floor(target * np.float32(step)), old - 1)
        at = target * (old - 1) / max(new - 1, 1) if corners else (target + 0.5) * step - 0.5
        return np.maximum(0, 1 - np.abs(source - np.clip(at, 0, old - 1)))

    scaled = [int(n * factor) for n, factor in zip(x.shape[2:], factors or (), strict=False)]
    return _mixed_along(x, sizes or scaled, weights)


def _moments(x: Any, over: Sizes) -> tuple[Any, Any]:
    x = jnp.asarray(x, jnp.float32)
    mean = x.mean(over, keepdims=True)
    return mean, jnp.square(x - mean).mean(over, keepdims=True)


def _affine(x: Any, normalized: Any, weight: Any, bias: Any, laid: Callable[[Any], Any]) -> Any:
    y = normalized if weight is None else normalized * laid(weight)
    return (y if bias is None else y + laid(bias)).astype(x.dtype)


def _layer_norm(x: Any, shape: Sizes, weight: Any, bias: Any, eps: float) -> tuple[Any, ...]:
    mean, variance = _moments(x, range(-len(shape), 0))
    scale = jax.lax.rsqrt(variance + eps)
    return _affine(x, (x - mean) * scale, weight, bias, jnp.asarray), mean, scale


def _group_norm_last(x: Any, weight: Any, bias: Any, n: int, c: int, area: int, groups: int, eps: float) -> tuple[Any]:
    """Normalize with the channels last, as convolutions have them. Only the moments are split into groups."""
    last = jnp.moveaxis(x, 1, -1)
    rows = jnp.reshape(last, (n, area, c)).astype(jnp.float32)

    def average_groups(values: Any) -> Any:
        return jnp.repeat(values.mean(1).reshape(n, 1, groups, -1).mean(-1), c // groups, -1)

    centered = rows - average_groups(rows)
    gain = jax.lax.rsqrt(average_groups(centered * centered) + eps)
    y = _affine(x, centered * (gain if weight is None else gain * weight), None, bias, jnp.asarray)
    return (jnp.moveaxis(y.reshape(last.shape), -1, 1),)


def _normalize_pixels(normalize: Callable[..., tuple[Any, ...]], x: Any, *settings: Any) -> tuple[Any, ...]:
    """Apply a batch normalization to a row for each pixel, which needs no transposition between convolutions."""
    if len(x) == 1:  # as an instance normalization, whose channels are those of all samples
        return normalize(x, *settings)
    last = jnp.moveaxis(x, 1, -1)
    rows, *statistics = normalize(last.reshape(-1, x.shape[1]), *settings)
    return jnp.moveaxis(rows.reshape(last.shape), -1, 1), *statistics


def _normalized(x: Any, weight: Any, bias: Any, mean: Any, variance: Any, momentum: float, eps: float) -> tuple[Any]:
    laid = partial(_channels, x)
    return (_affine(x, (x - laid(mean)) * jax.lax.rsqrt(laid(variance) + eps), weight, bias, laid),)


def _batch_norm(
    x: Any, weight: Any, bias: Any, mean: Any, variance: Any, training: bool, momentum: float, eps: float
) -> tuple[Any, ...]:
    """Return the output and, from the fourth place on, the running statistics; their variance is unbiased."""
    own = [jnp.ravel(each) for each in _moments(x, [0, *range(2, x.ndim)])] if training else [mean, variance]
    (y,) = _normalized(x, weight, bias, own[0], own[1], momentum, eps)
    if training and mean is not None:
        count = x.size // x.shape[1]
        mean = (1 - momentum) * mean + momentum * own[0]
        variance = (1 - momentum) * variance + momentum * own[1] * count / max(1, count - 1)
    return y, None, None, mean, variance


def _softmax(x: Any, dim: int, half_to_float: bool) -> Any:
    return singular.softmax(jnp.asarray(x, jnp.float32), dim).astype(x.dtype)


def _log_softmax(x: Any, dim: int, half_to_float: bool) -> Any:
    """Return float32, as under autocast, so that a loss is not rounded to bfloat16."""
    return jax.nn.log_softmax(jnp.asarray(x, jnp.float32), dim)


_BATCH_NORMS: dict[str, Callable[..., Any]] = {
    "_native_batch_norm_legit_functional": _batch_norm,
    "_native_batch_norm_legit_no_training": _normalized,
    "_native_batch_norm_legit.no_stats": lambda x, weight, bias, *rest: _batch_norm(x, weight, bias, None, None, *rest),
}
OPERATORS: dict[str, Callable[..., Any]] = {
    "mm": matmul,
    "bmm": matmul,
    "addmm": _addmm,
    "_trilinear": _trilinear,
    "convolution": _convolution,
    **{f"max_pool{n}d_with_indices": partial(_max_pool, n, _shift_tiles) for n in (2, 3)},
    **{f"avg_pool{n}d": partial(_avg_pool, n) for n in (1, 2, 3)},
    **dict.fromkeys(("adaptive_avg_pool1d", "_adaptive_avg_pool2d", "_adaptive_avg_pool3d"), _adaptive_avg_pool),
    **dict.fromkeys(("adaptive_max_pool2d", "adaptive_max_pool3d"), _adaptive_max_pool),
    **{f"upsample_nearest{n}d.vec": lambda x, sizes, factors: _upsample(x, sizes, None, factors) for n in (1, 2, 3)},
    **{f"upsample_{name}.vec": _upsample for name in ("linear1d", "bilinear2d", "trilinear3d")},
    "native_layer_norm": _layer_norm,
    "native_group_norm": _group_norm_last,
    **{name: partial(_normalize_pixels, normalize) for name, normalize in _BATCH_NORMS.items()},
    "_softmax": _softmax,
    "_log_softmax": _log_softmax,
}
